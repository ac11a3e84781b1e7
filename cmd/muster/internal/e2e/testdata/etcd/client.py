"""Exercises python-etcd3. The arguments are the HOST:PORT addresses of agents in a cluster of three servers."""
import hashlib
import io
import sys

import etcd3


def expect(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def keys_and_watches(client, other):
    events, cancel = other.watch_prefix("py/", prev_kv=True)
    first = client.put("py/a", "é").header.revision
    expect(other.get("py/a")[0].decode(), "é")
    expect(client.replace("py/a", "wrong", "1"), False)
    expect(client.replace("py/a", "é", "1"), True)
    expect(client.put_if_not_exists("py/b", "2"), True)
    expect([value for value, _ in other.get_prefix("py/", sort_order="descend")], [b"2", b"1"])
    expect(client.delete_prefix("py/").deleted, 2)
    for want in [(0, "", "é"), (1, "é", "1"), (2, "", "2"), (3, "1", ""), (3, "2", "")]:
        event = next(events)
        expect((event.mod_revision - first, event.prev_value.decode(), event.value.decode()), want)
    cancel()

    client.compact(first + 3)
    try:
        next(client.watch("py/a", start_revision=first)[0])
    except etcd3.exceptions.RevisionCompactedError as error:
        expect(error.compacted_revision, first + 3)
    else:
        raise AssertionError("a compacted watch delivered an event")


def leases_and_locks(client, other):
    lease = client.lease(600)
    other.put("leased", "1", lease=lease)
    expect((lease.refresh()[0].TTL, lease.granted_ttl, list(lease.keys)), (600, 600, [b"leased"]))
    lease.revoke()
    expect(other.get("leased"), (None, None))

    with client.lock("job", ttl=600) as lock:
        expect(lock.is_acquired(), True)
        expect(other.put_if_not_exists(lock.key, "rival"), False)
    expect(other.get(lock.key), (None, None))


def maintenance(client):
    members = [member.name for member in client.members]
    expect((len(members), client.status().leader.name in members), (3, True))
    expect(list(client.list_alarms()), [])
    snapshot = io.BytesIO()
    client.snapshot(snapshot)
    data = snapshot.getvalue()
    expect(data[-32:], hashlib.sha256(data[:-32]).digest())


clients = [etcd3.client(*address.split(":"), timeout=60) for address in sys.argv[1:]]
for i, client in enumerate(clients):
    keys_and_watches(client, clients[i - 1])
    leases_and_locks(client, clients[i - 1])
    maintenance(client)
