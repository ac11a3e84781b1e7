package etcd

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
)

// allowance limits the bytes that an unauthenticated gRPC connection may send while it has calls
// open. gRPC buffers a request before any handler can reject it. Without this limit, a client
// without a token could make the server buffer maxStreams requests at once.
type allowance struct {
	// authenticated is set once a call on the connection passes [server.authenticated]. The limit no
	// longer applies from then on.
	authenticated atomic.Bool
	// limit is the allowed number of bytes, or zero until the first unauthenticated call. calls
	// counts the open unauthenticated calls, and received counts the bytes that have arrived since
	// that count was last zero.
	limit, received, calls atomic.Int64
}

// spend counts n received bytes, and returns an error if they exceed the limit. The error ends the
// connection.
func (a *allowance) spend(n int) error {
	limit := a.limit.Load()
	if limit == 0 || a.authenticated.Load() || a.calls.Load() == 0 || a.received.Add(int64(n)) <= limit {
		return nil
	}
	return fmt.Errorf("an unauthenticated connection sent more than %d bytes of concurrent requests", limit)
}

// admitCall updates the connection's [allowance] for a new call. gRPC runs it when the call's
// headers arrive, before the call's messages are read.
func (s *server) admitCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	if len(call.Header.Get(check.SharedHeader)) > 0 { // over TLS, an HTTP check can make a gRPC call
		return nil, status.Error(codes.PermissionDenied, check.SharedRefusal)
	}
	a := &clientOf(ctx).allowance
	if a.authenticated.Load() || s.authenticated(ctx) {
		a.authenticated.Store(true)
		return ctx, nil
	}
	a.limit.Store(int64(s.MaxRequestBytes + 2*messageSlack))
	if a.calls.Add(1) == 1 {
		a.received.Store(0)
	}
	context.AfterFunc(ctx, func() { a.calls.Add(-1) })
	return ctx, nil
}

// authenticated reports whether a call carries a valid token other than the anonymous token, or has
// permission to read at least one etcd key. It is always true if ACLs are disabled.
func (s *server) authenticated(ctx context.Context) bool {
	if !s.ACLEnabled {
		return true
	}
	token, err := s.token(ctx)
	if err != nil {
		return false
	}
	caller, err := s.Store.Resolve(token)
	ownToken := secretOf(ctx) != "" && acl.Secret(token) != acl.AnonymousSecret
	return err == nil && (ownToken || caller.AllowsAnyBelow(acl.EtcdKey, "", acl.Read))
}
