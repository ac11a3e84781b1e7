package check

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync/atomic"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/health"
)

// grpcChecker calls the standard health service of a gRPC server. Each run opens a
// new connection, as HTTP checks do.
type grpcChecker struct {
	target  string // the target as written in the definition
	address string
	service string // empty means the whole server
	options []grpc.DialOption
	limit   int
}

func newGRPCChecker(d *Definition, base *tls.Config, limit int) *grpcChecker {
	c := &grpcChecker{target: d.GRPC, limit: limit}
	c.address, c.service, _ = strings.Cut(d.GRPC, "/")
	security := insecure.NewCredentials()
	if d.GRPCUseTLS {
		security = newLenientTLS(tlsConfig(d, base))
	}
	c.options = []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithReadBufferSize(grpcBuffer),
		grpc.WithWriteBufferSize(grpcBuffer),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithMaxHeaderListSize(MaxHeaderList),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxGRPCMessage)),
		grpc.WithUserAgent(defaultUserAgent),
	}
	return c
}

func (c *grpcChecker) check(ctx context.Context) result {
	// Get the dialer now, because gRPC calls the dial function with a context of its own.
	d := dialerOf(ctx)
	// Keep the dial error, because gRPC returns only its message.
	var dialErr atomic.Pointer[error]
	connect := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := d.dial(ctx, "tcp", c.address)
		if err != nil {
			dialErr.Store(&err)
		}
		return conn, err
	})
	// The passthrough scheme disables gRPC's own name resolution.
	conn, err := grpc.NewClient("passthrough:///"+c.address, append([]grpc.DialOption{connect}, c.options...)...)
	if err != nil {
		return errorResult(err, c.limit)
	}
	defer conn.Close()
	response, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: c.service})
	if err != nil {
		found := unreachableResult(err, c.limit)
		found.cause = cause(status.Code(err).String())
		if failed := dialErr.Load(); failed != nil && status.Code(err) == codes.Unavailable {
			found.cause, found.closed = causeOf(*failed), closedPort(*failed)
		}
		return found
	}
	if response.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		output := fmt.Sprintf("gRPC %s serving status: %s", c.target, response.Status)
		return result{status: health.Critical, output: truncate(output, c.limit), cause: cause(response.Status.String())}
	}
	return result{status: health.Passing, output: fmt.Sprintf("gRPC check %s: success", c.target)}
}

// lenientTLS implements gRPC transport credentials that accept TLS servers without ALPN. The gRPC
// library rejects such servers since version 1.67, but many are in use and healthy.
type lenientTLS struct {
	credentials.TransportCredentials
	config *tls.Config
}

func newLenientTLS(config *tls.Config) lenientTLS {
	config.NextProtos = []string{http2.NextProtoTLS}
	return lenientTLS{credentials.NewTLS(config), config}
}

// ClientHandshake verifies the server against the configured server name, or against
// the host in authority if none is configured.
func (c lenientTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config := c.config.Clone()
	if config.ServerName == "" {
		config.ServerName = authority
		if host, _, err := net.SplitHostPort(authority); err == nil {
			config.ServerName = host
		}
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, nil, err
	}
	info := credentials.TLSInfo{State: secure.ConnectionState(),
		SecurityLevel: credentials.PrivacyAndIntegrity}
	return secure, info, nil
}

// Clone returns a copy that shares the configuration, which is never modified.
func (c lenientTLS) Clone() credentials.TransportCredentials {
	return lenientTLS{c.TransportCredentials.Clone(), c.config}
}
