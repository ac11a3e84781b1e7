"""Runs kazoo and its recipes with one client at each of three addresses.

Usage: recipes.py ADDRESS ADDRESS ADDRESS [CA CERTIFICATE KEY]
"""

import queue
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.recipe.cache import TreeCache, TreeEvent
from kazoo.security import make_digest_acl

TIMEOUT = 60
ADDRESSES = sys.argv[1:4]
TLS = dict(zip(["ca", "certfile", "keyfile"], sys.argv[4:]))


class Recipes(unittest.TestCase):
    def connect(self, address, **options):
        client = KazooClient(address, timeout=TIMEOUT, use_ssl=bool(TLS), **TLS, **options)
        client.start(TIMEOUT)
        self.addCleanup(client.close)
        self.addCleanup(client.stop)
        return client

    def setUp(self):
        self.path = "/kazoo/" + self.id()
        self.a, self.b, self.c = self.clients = [self.connect(address) for address in ADDRESSES]
        self.a.ensure_path(self.path)
        self.sync()

    def sync(self):
        for client in self.clients:
            if client.connected:
                client.sync(self.path)

    def concurrently(self, work):
        with ThreadPoolExecutor(len(self.clients)) as pool:
            results = list(pool.map(work, self.clients))
        self.sync()
        return results

    def append(self, client):
        """Loses updates unless the callers exclude each other."""
        client.set(self.path, client.get(self.path)[0] + b"x")

    def test_version(self):
        self.assertEqual(self.c.server_version(), (3, 8, 0))
        self.assertEqual(self.c.command(b"ruok"), "imok")

    def test_chroot_and_large_value(self):
        value = bytes(range(250)) * 4000
        self.assertEqual(self.connect(ADDRESSES[2] + self.path).create("/größe", value), "/größe")
        self.sync()
        self.assertEqual(self.b.get(self.path + "/größe")[0], value)

    def test_pipelining(self):
        results = [self.c.set_async(self.path, b"", version) for version in range(200)]
        self.assertEqual([r.get(timeout=TIMEOUT).version for r in results], list(range(1, 201)))

    def test_transaction(self):
        transaction = self.b.transaction()
        transaction.create(self.path + "/a")
        transaction.check(self.path, 7)
        self.assertEqual([type(r) for r in transaction.commit()], [exceptions.RolledBackError, exceptions.BadVersionError])
        self.assertEqual(self.b.get_children(self.path), [])

    def test_acl(self):
        self.a.set_acls(self.path, [make_digest_acl("app", "secret", all=True)])
        self.sync()
        self.assertRaises(exceptions.NoAuthError, self.c.get, self.path)
        owner = self.connect(ADDRESSES[2], auth_data=[("digest", "app:secret")])
        self.assertEqual(owner.get(self.path)[1].aversion, 1)

    def test_lock(self):
        def work(client):
            for _ in range(10):
                with client.Lock(self.path):
                    self.append(client)

        self.concurrently(work)
        self.assertEqual(self.a.get(self.path)[0], b"x" * 30)

    def test_read_write_lock(self):
        self.assertTrue(self.a.ReadLock(self.path).acquire(blocking=False))
        self.assertTrue(self.b.ReadLock(self.path).acquire(blocking=False))
        self.assert_free_after_stop(self.c.WriteLock(self.path), self.a, self.b)

    def test_semaphore(self):
        first, second, third = [client.Semaphore(self.path, max_leases=2) for client in self.clients]
        self.assertTrue(first.acquire(blocking=False))
        self.assertTrue(second.acquire(blocking=False))
        self.assert_free_after_stop(third, self.a)

    def assert_free_after_stop(self, lock, *holders):
        self.assertFalse(lock.acquire(blocking=False))
        for holder in holders:
            holder.stop()
        self.assertTrue(lock.acquire(timeout=TIMEOUT))

    def test_election(self):
        self.concurrently(lambda client: client.Election(self.path).run(self.append, client))
        self.assertEqual(self.a.get(self.path)[0], b"xxx")

    def test_lease(self):
        self.assertTrue(self.b.NonBlockingLease(self.path, timedelta(hours=1), "b"))
        self.assertFalse(self.c.NonBlockingLease(self.path, timedelta(hours=1), "c"))

    def test_counter(self):
        self.concurrently(lambda client: client.Counter(self.path) + 5)
        self.assertEqual(self.c.Counter(self.path).value, 15)

    def test_barrier(self):
        self.assertFalse(self.c.Barrier(self.path).wait(0))
        self.assertTrue(self.a.Barrier(self.path).remove())
        self.assertTrue(self.c.Barrier(self.path).wait(TIMEOUT))

    def test_double_barrier(self):
        counted = threading.Barrier(3)

        def work(client):
            barrier = client.DoubleBarrier(self.path, 3)
            barrier.enter()
            members = set(client.get_children(self.path)) - {"ready"}
            counted.wait(TIMEOUT)
            barrier.leave()
            return len(members)

        self.assertEqual(self.concurrently(work), [3, 3, 3])

    def test_queue(self):
        items = [b"1", b"2", b"3"]
        self.a.LockingQueue(self.path).put_all(items)

        def work(client):
            jobs = client.LockingQueue(self.path)
            item = jobs.get(TIMEOUT)
            self.assertTrue(jobs.consume())
            return item

        self.assertCountEqual(self.concurrently(work), items)

    def test_party(self):
        for client, name in zip(self.clients, "abc"):
            client.Party(self.path, name).join()
        self.b.stop()
        self.sync()
        self.assertCountEqual(self.c.Party(self.path), "ac")

    def test_watchers(self):
        values, children = queue.Queue(), queue.Queue()
        self.b.DataWatch(self.path, lambda data, stat: values.put(data))
        self.c.ChildrenWatch(self.path, children.put)
        self.a.set(self.path, b"new")
        self.a.create(self.path + "/child")
        self.assertEqual([values.get(timeout=TIMEOUT) for _ in range(2)], [b"", b"new"])
        self.assertEqual([children.get(timeout=TIMEOUT) for _ in range(2)], [[], ["child"]])

    def test_tree_cache(self):
        events, path = queue.Queue(), self.path + "/child"
        cache = TreeCache(self.c, self.path)
        cache.listen(lambda event: events.put(event.event_type))
        cache.start()
        self.addCleanup(cache.close)
        while events.get(timeout=TIMEOUT) != TreeEvent.INITIALIZED:
            pass
        self.b.create(path, b"value", ephemeral=True)
        self.assertEqual(events.get(timeout=TIMEOUT), TreeEvent.NODE_ADDED)
        self.assertEqual(cache.get_data(path).data, b"value")
        self.b.stop()
        self.assertEqual(events.get(timeout=TIMEOUT), TreeEvent.NODE_REMOVED)


unittest.main(argv=sys.argv[:1], verbosity=2)
