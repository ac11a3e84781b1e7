package forward

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

const testHold = 7 * time.Second

// newStore returns the Store of an agent with the ID "c".
func newStore(p Pool, hold time.Duration) *Store {
	return New(Config{
		ID: "c", Datacenter: "dc1", Pool: p, Calls: deafCaller{}, Hold: hold,
		Timing: quiet{}, Versions: quiet{}, Metrics: quiet{}, Incidents: quiet{},
	})
}

// quiet is a small cluster of near servers, which can apply every command. It records nothing.
type quiet struct{}

func (quiet) TimeoutFactor() int             { return 1 }
func (quiet) RoundTrip(string) time.Duration { return 0 }
func (quiet) Admit([]byte) error             { return nil }
func (quiet) Command(any, time.Time)         {}
func (quiet) Count(string)                   {}
func (quiet) RateLimited()                   {}

// timing has a fixed timeout factor and round-trip time.
type timing struct {
	factor    int
	roundTrip time.Duration
}

func (t timing) TimeoutFactor() int             { return t.factor }
func (t timing) RoundTrip(string) time.Duration { return t.roundTrip }

// twoServers is a pool of two servers that are alive.
type twoServers struct{}

func (twoServers) Servers() []gossip.Member {
	var out []gossip.Member
	for _, id := range []string{"a", "b"} {
		out = append(out, gossip.Member{
			Name: id, ID: id, Addr: netip.MustParseAddr("192.0.2.1"), Status: gossip.Alive,
			Tags: map[string]string{"role": gossip.RoleServer, "dc": "dc1"},
		})
	}
	return out
}

func (twoServers) RTT(string) (time.Duration, bool) { return 0, false }

func (twoServers) Leaving() bool         { return false }
func (twoServers) Expects(string) bool   { return false }
func (twoServers) FollowsRecovery() bool { return false }

// deafCaller is a fake Caller whose servers never respond.
type deafCaller struct{}

func (deafCaller) Apply(ctx context.Context, _ string, _ *rpc.ApplyRequest) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (deafCaller) Query(ctx context.Context, _ string, _ *rpc.QueryRequest, _ func(rpc.Reply) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// Reachable reports that every server can be called.
func (deafCaller) Reachable(string) bool { return true }

func TestServersMayTakeSoLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore(twoServers{}, 7*time.Second)
		expect := func(what string, want time.Duration, do func() error) {
			t.Helper()
			began := time.Now()
			if err := do(); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != want {
				t.Errorf("%s ended after %v, want %v: %v", what, time.Since(began), want, err)
			}
		}
		query := func(o mvcc.ReadOptions) func() error {
			return func() error {
				_, err := r.askOne(t.Context(), "s", rpc.QueryRequest{Options: o})
				return err
			}
		}
		r.SetLimits(time.Minute, -1, 0)
		expect("a read", r.Hold+callGrace, query(mvcc.ReadOptions{}))
		r.SetLimits(2*time.Second, -1, 0)
		expect("a read with less time", 2*time.Second, query(mvcc.ReadOptions{}))
		expect("one that waits", 62*time.Second, query(mvcc.ReadOptions{Index: 5, Wait: time.Minute}))
		expect("a write", 2*time.Second, func() error {
			return r.tryWrite(t.Context(), "s", func(ctx context.Context, _ string) error {
				<-ctx.Done()
				return ctx.Err()
			})
		})
	})
}
