package forward

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// reachingCaller is a fake Caller that reports only the listed servers as reachable.
type reachingCaller struct {
	deafCaller
	reaches []string
}

func (c *reachingCaller) Reachable(id string) bool { return slices.Contains(c.reaches, id) }

// failedServers is a Pool of two failed servers.
type failedServers struct{ twoServers }

func (failedServers) Servers() []gossip.Member {
	out := twoServers{}.Servers()
	for i := range out {
		out[i].Status = gossip.Failed
	}
	return out
}

func (failedServers) Leaving() bool         { return false }
func (failedServers) Expects(string) bool   { return false }
func (failedServers) FollowsRecovery() bool { return false }

// noServers is a pool without servers.
type noServers struct{ twoServers }

func (noServers) Servers() []gossip.Member { return nil }

// waitingLookup is a Reader that blocks until the caller gives up.
type waitingLookup struct {
	Reader
	asked atomic.Int64
}

func (l *waitingLookup) Read(ctx context.Context, _ mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	l.asked.Add(1)
	<-ctx.Done()
	return nil, mvcc.Meta{}, ctx.Err()
}

// A DNS lookup waits for a leader, but fails early if no server can be reached.
func TestLookupsWhileNoServerCanBeReached(t *testing.T) {
	const most = 5 * time.Second // the timeout of a DNS lookup
	for _, c := range []struct {
		name    string
		pool    Pool
		reaches []string
		index   uint64
		want    time.Duration
	}{
		{"all live, and nobody leads", twoServers{}, []string{"a", "b"}, 0, most},
		{"one lives", twoServers{}, []string{"b"}, 0, most},
		{"none takes a connection", twoServers{}, nil, 0, maxUnreachableChecks * reachCheckInterval},
		{"all failed", failedServers{}, []string{"a", "b"}, 0, maxUnreachableChecks * reachCheckInterval},
		{"none was met yet", noServers{}, nil, 0, most},
		{"a wait for a change", failedServers{}, nil, 7, most},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newStore(c.pool, testHold)
				r.Calls = &reachingCaller{reaches: c.reaches}
				l := &waitingLookup{}
				ctx, cancel := context.WithTimeout(t.Context(), most)
				defer cancel()
				began := time.Now()
				_, _, err := WhileReachable{l, r}.Read(ctx, mvcc.ReadOptions{Index: c.index}, &health.ServiceQuery{Service: "web"})
				if took := time.Since(began); err == nil || took != c.want || l.asked.Load() != 1 {
					t.Errorf("after %v, want %v: %v", took, c.want, err)
				}
				if (mvcc.CodeOf(err) == mvcc.NoLeader) != (c.want < most) {
					t.Errorf("the error is %v", err)
				}
			})
		})
	}
}

// A lookup that takes less time than the reachability checks succeeds, even if no server was
// considered reachable when it began.
func TestLookupsOutlastAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, testHold)
		r.Calls = &reachingCaller{}
		l := momentary{takes: (maxUnreachableChecks-1)*reachCheckInterval + reachCheckInterval/2}
		if _, _, err := (WhileReachable{l, r}).Read(t.Context(), mvcc.ReadOptions{}, &health.ServiceQuery{}); err != nil {
			t.Error(err)
		}
	})
}

// momentary is a Reader that responds after a short delay.
type momentary struct {
	Reader
	takes time.Duration
}

func (m momentary) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	time.Sleep(m.takes)
	return nil, mvcc.Meta{}, nil
}
