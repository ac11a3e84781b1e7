import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.concurrent.CompletableFuture;
import org.apache.zookeeper.*;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.client.HostProvider;

/**
 * Authenticates with the JVM's JAAS file at the servers in the arguments, which it tries in order. Prints the
 * outcome, and then one line for each line "OPERATION PATH" of the input. See also sasl_client.py.
 */
public class Sasl {
    public static void main(String[] servers) throws Exception {
        var outcome = new CompletableFuture<String>();
        var zk = new ZooKeeper(String.join(",", servers), 30000, event -> {
            if (event.getState() == KeeperState.SaslAuthenticated) outcome.complete("OK");
            if (event.getState() == KeeperState.AuthFailed) outcome.complete("AUTHFAILED");
        }, false, new InOrder(servers));
        System.out.println(outcome.get());
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println(run(zk, line.split(" ")[0], line.split(" ")[1]));
        }
        zk.close();
    }

    static String run(ZooKeeper zk, String operation, String path) throws Exception {
        while (true) {
            try {
                switch (operation) {
                    case "create" -> zk.create(path, "data".getBytes(), ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
                    case "ephemeral" -> zk.create(path, "data".getBytes(), ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.EPHEMERAL);
                    case "set" -> zk.setData(path, "data".getBytes(), -1);
                    case "get" -> { return new String(zk.getData(path, false, null)); }
                    case "acl" -> {
                        var acl = zk.getACL(path, null).get(0);
                        return acl.getId().getScheme() + ":" + acl.getId().getId() + ":" + acl.getPerms();
                    }
                    default -> throw new IllegalArgumentException(operation);
                }
                return "OK";
            } catch (KeeperException e) {
                if (e.code() != KeeperException.Code.CONNECTIONLOSS) return e.code().name();
            }
        }
    }

    static class InOrder implements HostProvider {
        final String[] servers;
        int attempts;

        InOrder(String[] servers) { this.servers = servers; }

        public int size() { return servers.length; }

        public InetSocketAddress next(long spinDelay) {
            var parts = servers[attempts++ % servers.length].split(":");
            return new InetSocketAddress(parts[0], Integer.parseInt(parts[1]));
        }

        public void onConnected() {}

        public boolean updateServerList(Collection<InetSocketAddress> list, InetSocketAddress current) { return false; }
    }
}
