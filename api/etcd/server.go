package etcd

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// server implements etcd's gRPC services.
type server struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer

	Config
	memberID   uint64
	writes     coalesce.Batcher[queuedWrite, writeOutcome]
	dispatcher dispatcher
	monitors   monitors
	// running is a context that is canceled when the server has stopped.
	running context.Context
}

// Serve serves clients until ctx is done, and then closes the listeners and connections.
func Serve(ctx context.Context, c Config) error {
	s := &server{Config: c, memberID: memberID(c.NodeID)}
	batches, endBatches := context.WithCancel(context.WithoutCancel(ctx))
	defer endBatches()
	s.running = batches
	s.writes.Send = func(token string, writes []queuedWrite) ([]writeOutcome, error) {
		return s.sendBatch(batches, token, writes)
	}
	rpc, web := s.newGRPC(), s.newHTTP()
	rpcConns, webConns := newConnQueue(), newConnQueue()
	var tasks sync.WaitGroup
	// The errors are ignored because a connQueue fails only after it is closed, so both servers
	// return only when they are stopped.
	tasks.Go(func() { _ = rpc.Serve(rpcConns) })
	tasks.Go(func() { _ = web.Serve(webConns) })
	for _, l := range c.Listeners {
		tasks.Go(func() { s.accept(ctx, l, rpcConns, webConns) })
	}
	<-ctx.Done()

	grace, cancel := context.WithTimeout(context.Background(), shutdownGrace)
	defer cancel()
	context.AfterFunc(grace, rpc.Stop)
	context.AfterFunc(grace, endBatches)
	tasks.Go(rpc.GracefulStop)
	if web.Shutdown(grace) != nil {
		web.Close()
	}
	tasks.Wait()
	return nil
}

func (s *server) newGRPC() *grpc.Server {
	rpc := grpc.NewServer(
		grpc.InTapHandle(s.admitCall),
		grpc.UnaryInterceptor(s.interceptGRPC),
		grpcbudget.Codec(),
		grpc.StreamInterceptor(s.interceptStream),
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return status.Error(codes.Unimplemented, "") }),
		grpc.MaxRecvMsgSize(s.MaxRequestBytes+messageSlack),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(windowBytes),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.ConnectionTimeout(readTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	)
	for _, service := range services {
		rpc.RegisterService(s.withBudget(*service), s)
	}
	healthpb.RegisterHealthServer(rpc, health.NewServer())
	return rpc
}

func (s *server) interceptGRPC(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if info.FullMethod == pb.KV_Range_FullMethodName {
		handler = s.encodedRange
	}
	return s.interceptUnary(ctx, request, info, handler)
}

func (s *server) interceptUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if s.lacksLeader(ctx) {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	began := time.Now()
	response, err := handler(ctx, request)
	err = s.finish(ctx, info.FullMethod, began, err)
	s.audit(ctx, info.FullMethod, request, response, err)
	return response, err
}

func (s *server) interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if s.lacksLeader(stream.Context()) {
		return rpctypes.ErrGRPCNoLeader
	}
	release, err := s.admitOpenCall(stream.Context())
	if err != nil {
		return err
	}
	defer release()
	began := time.Now()
	err = s.finish(stream.Context(), info.FullMethod, began, handler(srv, stream))
	s.audit(stream.Context(), info.FullMethod, nil, nil, err)
	return err
}

// finish records a call's metrics and returns its error as the client gets it.
func (s *server) finish(ctx context.Context, method string, began time.Time, err error) error {
	if op := methods[method].op; op != "" {
		s.Port.Measure(op, began, err != nil)
	}
	if status.Code(err) == codes.Unimplemented {
		return unsupported(method)
	}
	return s.clientError(ctx, err)
}

// lacksLeader reports whether the client has set etcd's require-leader metadata on the call, and
// the cluster has no leader.
func (s *server) lacksLeader(ctx context.Context) bool {
	_, ok := s.Cluster.Leader()
	return !ok && headerValue(ctx, rpctypes.MetadataRequireLeaderKey) == rpctypes.MetadataHasLeader
}

func headerValue(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

func (s *server) header(revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.Cluster.ID(), MemberId: s.memberID, Revision: revision, RaftTerm: s.Cluster.Term()}
}

// currentHeader returns a header with this server's revision.
func (s *server) currentHeader(ctx context.Context, mode mvcc.Mode) (*pb.ResponseHeader, error) {
	t, err := s.Store.Table(ctx, mode, nil)
	if err != nil {
		return nil, err
	}
	return s.header(t.Revision()), nil
}

// read evaluates a query with the caller's token.
func read[R any](ctx context.Context, s *server, mode mvcc.Mode, q any) (*R, error) {
	token, err := s.token(ctx)
	if err != nil {
		return nil, err
	}
	value, _, err := s.Store.Read(ctx, mvcc.ReadOptions{Token: token, Mode: mode}, q)
	if err != nil {
		return nil, err
	}
	return value.(*R), nil
}

// apply executes a command with the caller's token.
func (s *server) apply(ctx context.Context, cmd any) (*etcd.Result, error) {
	token, err := s.token(ctx)
	if err != nil {
		return nil, err
	}
	return s.Store.Apply(ctx, mvcc.WriteOptions{Token: token, Origin: s.origin(ctx)}, cmd)
}

// origin describes the client of a call, so that a write can be attributed to that client.
func (s *server) origin(ctx context.Context) mvcc.Origin {
	return mvcc.Origin{Node: s.NodeName, Address: clientOf(ctx).String(), Endpoint: "etcd"}
}
