import com.google.protobuf.StringValue;
import com.sun.net.httpserver.HttpServer;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Serves GET /SERVICE on a port, with the result of one gRPC call to xds:///SERVICE. */
public class Caller {
    public static void main(String[] args) throws Exception {
        var text = ProtoUtils.marshaller(StringValue.getDefaultInstance());
        var method = MethodDescriptor.newBuilder(text, text).setType(MethodDescriptor.MethodType.UNARY).setFullMethodName("test/Name").build();
        Map<String, Channel> channels = new HashMap<>();
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])), 0);
        server.createContext("/", exchange -> {
            Channel channel = channels.computeIfAbsent(exchange.getRequestURI().getPath(),
                path -> Grpc.newChannelBuilder("xds://" + path, InsecureChannelCredentials.create()).build());
            int status = 200;
            String body;
            try {
                var options = CallOptions.DEFAULT.withDeadlineAfter(30, TimeUnit.SECONDS);
                body = ClientCalls.blockingUnaryCall(channel, method, options, StringValue.getDefaultInstance()).getValue();
            } catch (StatusRuntimeException e) {
                status = 502;
                body = e.getMessage();
            }
            exchange.sendResponseHeaders(status, body.getBytes().length);
            exchange.getResponseBody().write(body.getBytes());
            exchange.close();
        });
        server.start();
    }
}
