package xds

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	eds "github.com/envoyproxy/go-control-plane/envoy/service/endpoint/v3"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/health/check"
)

// Server is an xDS server.
type Server struct {
	config   Config
	feeds    *feeds
	streams  atomic.Int64
	rejected rejections

	rejections, denials, failures, misnamed rate.Sometimes
}

// New returns a Server.
func New(c Config) *Server {
	s := &Server{config: c, feeds: newFeeds(c)}
	s.rejections.Interval, s.denials.Interval, s.failures.Interval, s.misnamed.Interval = logInterval, logInterval, logInterval, logInterval
	return s
}

// Streams returns the number of open streams.
func (s *Server) Streams() int { return int(s.streams.Load()) }

// Serve serves clients until ctx is done, and then closes the listeners and connections. To use
// TLS, pass listeners that complete the TLS handshake themselves.
func (s *Server) Serve(ctx context.Context, listeners []net.Listener) error {
	rpc := grpc.NewServer(
		grpc.InTapHandle(refuseSharedChecks),
		grpc.MaxRecvMsgSize(maxRequestBytes),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: idlePing}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
		grpc.ReadBufferSize(bufferBytes),
		grpc.WriteBufferSize(bufferBytes),
		grpc.WaitForHandlers(true),
		grpcbudget.Codec(),
	)
	discovery.RegisterAggregatedDiscoveryServiceServer(rpc, service{s})
	eds.RegisterEndpointDiscoveryServiceServer(rpc, service{s})
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	failed := make(chan error, len(listeners))
	var tasks sync.WaitGroup
	for _, l := range listeners {
		tasks.Go(func() {
			if err := rpc.Serve(closingListener{l, ctx}); ctx.Err() == nil {
				failed <- err
				stop()
			}
		})
	}
	s.feeds.watchSettings(ctx)
	rpc.Stop()
	tasks.Wait()
	s.feeds.running.Wait()
	close(failed)
	return <-failed
}

// service implements the gRPC services.
type service struct{ *Server }

func (s service) StreamAggregatedResources(client discovery.AggregatedDiscoveryService_StreamAggregatedResourcesServer) error {
	return s.serveStream(client, "")
}

// StreamEndpoints implements the standalone endpoint discovery service. It is for an Envoy whose
// aggregated stream is connected to another control plane.
func (s service) StreamEndpoints(client eds.EndpointDiscoveryService_StreamEndpointsServer) error {
	return s.serveStream(client, typeAssignment)
}

func (s service) serveStream(client discovery.AggregatedDiscoveryService_StreamAggregatedResourcesServer, defaultType string) error {
	s.streams.Add(1)
	defer s.streams.Add(-1)
	stream := newStream(s.Server, client)
	stream.defaultType = defaultType
	return stream.serve()
}

var errOnlyStreams = status.Error(codes.Unimplemented, "incremental xDS and polling are not supported: use state of the world (api_type GRPC)")

func (service) DeltaEndpoints(eds.EndpointDiscoveryService_DeltaEndpointsServer) error {
	return errOnlyStreams
}

func (service) FetchEndpoints(context.Context, *discovery.DiscoveryRequest) (*discovery.DiscoveryResponse, error) {
	return nil, errOnlyStreams
}

func (service) DeltaAggregatedResources(discovery.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) error {
	return errOnlyStreams
}

// warn logs a warning. If limit does not allow another warning yet, it logs the message at debug
// level instead.
func (s *Server) warn(limit *rate.Sometimes, message string, attributes ...any) {
	log := s.config.Logger.Debug
	limit.Do(func() { log = s.config.Logger.Warn })
	log(message, attributes...)
}

// closingListener closes all connections that it has accepted when ctx is done. Otherwise the gRPC
// server could not stop while it waits for a client's HTTP/2 preface.
type closingListener struct {
	net.Listener
	ctx context.Context
}

func (l closingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return closingConn{conn, grpcbudget.NewClient(conn), context.AfterFunc(l.ctx, func() { conn.Close() })}, nil
}

type closingConn struct {
	net.Conn
	client  *grpcbudget.Client
	release func() bool
}

func (c closingConn) RemoteAddr() net.Addr { return c.client }

func (c closingConn) Close() error {
	c.release()
	c.client.Closed()
	return c.Conn.Close()
}

// refuseSharedChecks rejects the calls of a shared node's HTTP checks. Over TLS, such a check uses
// HTTP/2, and can therefore make a gRPC call.
func refuseSharedChecks(ctx context.Context, call *tap.Info) (context.Context, error) {
	if len(call.Header.Get(check.SharedHeader)) > 0 {
		return nil, status.Error(codes.PermissionDenied, check.SharedRefusal)
	}
	return ctx, nil
}
