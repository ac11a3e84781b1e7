import java.util.Scanner;
import java.util.TreeSet;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

/** Holds a LeaderLatch and caches /services. It prints its state for each line on standard input. */
public class Neighbor {
    public static void main(String[] args) throws Exception {
        var client = CuratorFrameworkFactory.newClient(args[0], new RetryForever(100));
        client.start();
        client.create().creatingParentsIfNeeded().forPath("/services/pay");
        var losses = new AtomicInteger();
        var latch = new LeaderLatch(client, "/leader");
        latch.addListener(new LeaderLatchListener() {
            public void isLeader() {}

            public void notLeader() {
                losses.incrementAndGet();
            }
        });
        latch.start();
        latch.await();
        var cache = new TreeCache(client, "/services");
        cache.start();
        for (var input = new Scanner(System.in); input.hasNext(); input.next()) {
            var cached = new TreeSet<String>();
            for (var nodes = cache.iterator(); nodes.hasNext(); ) {
                cached.add(nodes.next().getPath());
            }
            System.out.println("leads=" + latch.hasLeadership() + " losses=" + losses + " " + cached + " " + client.getChildren().forPath("/services"));
        }
    }
}
