import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.*;
import java.util.concurrent.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.cache.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.*;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.x.discovery.*;
import org.apache.zookeeper.*;

/** Runs the Java client and Curator's recipes with one client at each of three addresses. */
public class Recipes {
    static final int TIMEOUT = 60;
    static CuratorFramework a, b, c;

    public static void main(String[] addresses) {
        try {
            a = connect(addresses[0]);
            b = connect(addresses[1]);
            c = connect(addresses[2]);
            mutex();
            readWriteLock();
            leaderLatch(connect(addresses[1]));
            caches();
            discovery(connect(addresses[1]));
            transaction();
            sessionMove(connect(addresses[1]), addresses[2]);
            automaticDeletion();
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static CuratorFramework connect(String address) throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(address).namespace("curator")
            .defaultData(new byte[0]).retryPolicy(new RetryNTimes(TIMEOUT, 1000)).build();
        client.start();
        expect(true, client.blockUntilConnected(TIMEOUT, SECONDS));
        return client;
    }

    static void expect(Object want, Object got) {
        if (!Objects.equals(want, got)) throw new AssertionError("got " + got + ", want " + want);
    }

    static void eventually(Object want, Callable<Object> get) throws Exception {
        long deadline = System.nanoTime() + SECONDS.toNanos(TIMEOUT);
        while (!Objects.equals(want, get.call()) && System.nanoTime() < deadline) Thread.sleep(20);
        expect(want, get.call());
    }

    static void mutex() throws Exception {
        a.create().forPath("/count", new byte[1]);
        var workers = new ArrayList<Callable<Void>>();
        for (var client : List.of(a, b, c)) {
            workers.add(() -> {
                var lock = new InterProcessMutex(client, "/locks/mutex");
                for (int i = 0; i < 10; i++) {
                    expect(true, lock.acquire(TIMEOUT, SECONDS));
                    byte[] count = client.getData().forPath("/count");
                    count[0]++;
                    client.setData().forPath("/count", count);
                    lock.release();
                }
                return null;
            });
        }
        for (var result : Executors.newCachedThreadPool().invokeAll(workers)) result.get();
        eventually((byte) 30, () -> a.getData().forPath("/count")[0]);
    }

    static void readWriteLock() throws Exception {
        var first = new InterProcessReadWriteLock(a, "/locks/shared").readLock();
        var second = new InterProcessReadWriteLock(b, "/locks/shared").readLock();
        var writer = new InterProcessReadWriteLock(c, "/locks/shared").writeLock();
        expect(true, first.acquire(TIMEOUT, SECONDS) && second.acquire(TIMEOUT, SECONDS));
        expect(false, writer.acquire(0, SECONDS));
        first.release();
        second.release();
        expect(true, writer.acquire(TIMEOUT, SECONDS));
        writer.release();
    }

    static void leaderLatch(CuratorFramework leaving) throws Exception {
        var first = new LeaderLatch(leaving, "/latch", "first");
        first.start();
        expect(true, first.await(TIMEOUT, SECONDS));
        var second = new LeaderLatch(c, "/latch", "second");
        second.start();
        eventually(2, () -> first.getParticipants().size());
        expect(false, second.hasLeadership());
        leaving.close();
        expect(true, second.await(TIMEOUT, SECONDS));
        expect("second", second.getLeader().getId());
    }

    /** CuratorCache uses a recursive watch. The older caches use one-shot watches. */
    @SuppressWarnings("deprecation")
    static void caches() throws Exception {
        String path = "/cache/child";
        a.create().forPath("/cache");
        try (var cache = CuratorCache.build(c, "/cache"); var tree = new TreeCache(b, "/cache");
             var children = new PathChildrenCache(a, "/cache", true)) {
            cache.start();
            tree.start();
            children.start();
            for (String value : Arrays.asList("created", "changed", null)) {
                if (value == null) b.delete().forPath(path);
                else b.create().orSetData().forPath(path, value.getBytes());
                eventually(value, () -> text(cache.get(path).orElse(null)));
                eventually(value, () -> text(tree.getCurrentData(path)));
                eventually(value, () -> text(children.getCurrentData(path)));
            }
        }
    }

    static String text(ChildData node) {
        return node == null ? null : new String(node.getData());
    }

    static void discovery(CuratorFramework leaving) throws Exception {
        var consumer = ServiceDiscoveryBuilder.builder(String.class).client(c).basePath("/services").build();
        consumer.start();
        var cache = consumer.serviceCacheBuilder().name("web").build();
        cache.start();
        var instance = ServiceInstance.<String>builder().name("web").address("192.0.2.1").port(80).payload("v1").build();
        ServiceDiscoveryBuilder.builder(String.class).client(leaving).basePath("/services").thisInstance(instance).build().start();
        eventually(List.of(instance), cache::getInstances);
        leaving.close();
        eventually(List.of(), cache::getInstances);
    }

    static void transaction() throws Exception {
        var op = c.transactionOp();
        var results = c.transaction().forOperations(op.create().forPath("/txn"), op.setData().forPath("/txn", new byte[3]));
        expect(3, results.get(1).getResultStat().getDataLength());
        try {
            c.transaction().forOperations(op.delete().forPath("/txn"), op.check().forPath("/txn"));
            throw new AssertionError("the check of a deleted node succeeded");
        } catch (KeeperException.NoNodeException expected) {
            expect(1, c.checkExists().forPath("/txn").getVersion());
        }
    }

    /** A session keeps its ephemeral node and its watch at another server. */
    static void sessionMove(CuratorFramework client, String address) throws Exception {
        ZooKeeper handle = client.getZookeeperClient().getZooKeeper();
        var changed = new CountDownLatch(1);
        client.create().withMode(CreateMode.EPHEMERAL).forPath("/moving");
        handle.exists("/curator/moving", event -> {
            if (event.getType() == Watcher.Event.EventType.NodeDataChanged) changed.countDown();
        });
        handle.updateServerList(address);
        a.setData().forPath("/moving", new byte[1]);
        expect(true, changed.await(TIMEOUT, SECONDS));
        expect(handle.getSessionId(), client.checkExists().forPath("/moving").getEphemeralOwner());
    }

    /** The server deletes expired TTL nodes and the emptied containers of the locks, but no unused container. */
    static void automaticDeletion() throws Exception {
        b.create().withMode(CreateMode.CONTAINER).forPath("/unused");
        b.create().withTtl(100).withMode(CreateMode.PERSISTENT_WITH_TTL).forPath("/ttl");
        eventually(null, () -> b.checkExists().forPath("/ttl"));
        eventually(null, () -> b.checkExists().forPath("/locks"));
        expect(true, b.checkExists().forPath("/unused") != null);
    }
}
