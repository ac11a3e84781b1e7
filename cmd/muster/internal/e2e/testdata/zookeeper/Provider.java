import java.util.Map;
import java.util.Scanner;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;

/** Registers an instance with Curator, once for each status on standard input. */
public class Provider {
    /** Has the metadata field of Spring Cloud's payload. */
    public static class Payload {
        public Map<String, String> metadata;
    }

    public static void main(String[] args) throws Exception {
        var client = CuratorFrameworkFactory.newClient(args[0], new RetryForever(100));
        client.start();
        var discovery = ServiceDiscoveryBuilder.builder(Payload.class).client(client).basePath("/services").build();
        discovery.start();
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            var payload = new Payload();
            payload.metadata = Map.of("weight", "5", "instance_status", input.next());
            discovery.registerService(ServiceInstance.<Payload>builder()
                .name("Shop.Orders").id("a").address("10.0.0.7").port(8080).payload(payload).build());
        }
        client.close(); // ends the session without unregistering
    }
}
