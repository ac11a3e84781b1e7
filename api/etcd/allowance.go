package etcd

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/tap"

	"github.com/muster-sd/muster/catalog/acl"
)

// allowance bounds the bytes that an unauthenticated gRPC connection sends while it has calls
// open. gRPC buffers a request before any handler can reject it, for each of maxStreams calls.
type allowance struct {
	// lifted is set by the first call that has a token or a permission.
	lifted atomic.Bool
	// limit is zero until the first call that has neither.
	limit, received, calls atomic.Int64
}

// spend counts received bytes. An error ends the connection.
func (a *allowance) spend(n int) error {
	limit := a.limit.Load()
	if limit == 0 || a.lifted.Load() || a.calls.Load() == 0 || a.received.Add(int64(n)) <= limit {
		return nil
	}
	return fmt.Errorf("an unauthenticated connection sent more than %d bytes of concurrent requests", limit)
}

// admitCall runs when a call's headers arrive, before its messages are read.
func (s *server) admitCall(ctx context.Context, _ *tap.Info) (context.Context, error) {
	a := &clientOf(ctx).allowance
	if a.lifted.Load() || s.authenticated(ctx) {
		a.lifted.Store(true)
		return ctx, nil
	}
	a.limit.Store(int64(s.MaxRequestBytes + 2*messageSlack))
	if a.calls.Add(1) == 1 {
		a.received.Store(0)
	}
	context.AfterFunc(ctx, func() { a.calls.Add(-1) })
	return ctx, nil
}

// authenticated reports whether a call has a valid token of its own, or may read some key.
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
