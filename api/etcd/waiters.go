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

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// hold counts a call that stays open for as long as its client likes. Without a limit of their own, such calls would
// take all streams of a connection, and every other call would wait behind them.
func (s *server) hold(ctx context.Context) (release func(), err error) {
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
		return nil, status.Error(codes.Unavailable, err.Error()) // clients retry, at another server if they know one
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

// monitor checks a token and the leader on behalf of all its waiters, so that they need no timers.
type monitor struct {
	permissions *acl.Asker
	// alarm is closed when the permissions have changed, or there has been no leader for leaderlessTimeout.
	alarm      chan struct{}
	leaderless bool // may be read after that
	waiters    int
}

// monitor returns the monitor for a call's token, until release is called. The caller must authorize after this call.
func (s *server) monitor(ctx context.Context) (m *monitor, release func()) {
	token, _ := s.token(ctx) // the authorization reports an error
	permissions, _ := s.Store.Resolve(token)
	all := &s.monitors
	all.mu.Lock()
	defer all.mu.Unlock()
	if m = all.byToken[token]; m == nil || m.permissions != permissions {
		m = &monitor{permissions: permissions, alarm: make(chan struct{})}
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
	defer close(m.alarm)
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

// await waits for a change or an alarm. It returns an error if the call requires a leader and there is none.
func (s *server) await(ctx context.Context, m *monitor, changes *mvcc.Watch) error {
	changes.Add(m.alarm)
	changes.Wait(ctx, nil)
	select {
	case <-m.alarm:
		if m.leaderless && s.lacksLeader(ctx) {
			return rpctypes.ErrGRPCNoLeader
		}
		return cmp.Or(ctx.Err(), s.running.Err())
	default:
		return ctx.Err()
	}
}
