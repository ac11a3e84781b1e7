package etcd

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// admitOpenCall admits a call that can stay open indefinitely: a stream, or a waiting Lock or Campaign call.
// It charges the call to the memory budget and to the connection's limit of maxOpenCalls. The
// caller must call release when the call ends.
//
// Without a separate limit, such calls could use up all HTTP/2 streams of a connection, and every
// other call would wait behind them.
func (s *server) admitOpenCall(ctx context.Context) (release func(), err error) {
	open := &clientOf(ctx).openCalls
	if open.Add(1) > maxOpenCalls {
		open.Add(-1)
		return nil, status.Error(codes.ResourceExhausted, fmt.Sprintf(
			"this connection already has %d streams and waiting Lock or Campaign calls, which is the limit; use another connection", maxOpenCalls))
	}
	group := memory.Group{Kind: "etcd streams without a valid token"}
	if s.authenticated(ctx) {
		group.Kind = "etcd streams with this token"
		group.Token, _ = s.token(ctx)
	}
	if err := s.Budget.Clients().Take(group, memory.StreamBytes); err != nil {
		open.Add(-1)
		// Clients retry after Unavailable, at another server if they know one.
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return func() {
		open.Add(-1)
		s.Budget.Clients().Return(group, memory.StreamBytes)
	}, nil
}

// monitors holds a monitor for each token of the calls that wait for a lock or observe an election.
type monitors struct {
	mu      sync.Mutex
	byToken map[string]*monitor
}

// monitor polls the permissions of one token and the presence of a leader. All waiting calls with
// that token share the monitor, so they need no timers of their own.
type monitor struct {
	permissions *acl.Authorizer
	// stopped is closed when the monitor stops, in particular when the token's permissions have
	// changed or the cluster has had no leader for leaderlessTimeout.
	stopped    chan struct{}
	leaderless bool // may be read only after stopped is closed
	waiters    int
}

// monitor returns the monitor for a call's token, and starts one if necessary. The caller must call
// release when it stops waiting. It must check its permissions after this call, or it could miss a
// change to them.
func (s *server) monitor(ctx context.Context) (m *monitor, release func()) {
	token, _ := s.token(ctx) // the caller's ACL check reports any error
	permissions, _ := s.Store.Resolve(token)
	all := &s.monitors
	all.mu.Lock()
	defer all.mu.Unlock()
	if m = all.byToken[token]; m == nil || m.permissions != permissions {
		m = &monitor{permissions: permissions, stopped: make(chan struct{})}
		if all.byToken == nil {
			all.byToken = map[string]*monitor{}
		}
		all.byToken[token] = m
		go s.runMonitor(token, m)
	}
	m.waiters++
	return m, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		m.waiters--
	}
}

func (s *server) runMonitor(token string, m *monitor) {
	all := &s.monitors
	defer close(m.stopped)
	for led := time.Now(); ; {
		stopped := !backoff.Sleep(s.running, pollInterval)
		if _, ok := s.Cluster.Leader(); ok {
			led = time.Now()
		}
		permissions, _ := s.Store.Resolve(token)
		m.leaderless = time.Since(led) >= leaderlessTimeout
		all.mu.Lock()
		done := stopped || m.waiters == 0 || m.leaderless || permissions != m.permissions
		if done && all.byToken[token] == m {
			delete(all.byToken, token)
		}
		all.mu.Unlock()
		if done {
			return
		}
	}
}

// await blocks until changes fires, the monitor m stops, or ctx is done. It returns an error if the
// call or the server has ended, or if the call requires a leader and there is none.
func (s *server) await(ctx context.Context, m *monitor, changes *mvcc.Watch) error {
	changes.Add(m.stopped)
	changes.Wait(ctx, nil)
	select {
	case <-m.stopped:
		if m.leaderless && s.lacksLeader(ctx) {
			return rpctypes.ErrGRPCNoLeader
		}
		return cmp.Or(ctx.Err(), s.running.Err())
	default:
		return ctx.Err()
	}
}
