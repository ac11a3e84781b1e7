package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// lagPair is a leader and a follower that both measure their lag.
type lagPair struct {
	net              *memnet.Network
	leader, follower *Store
	// delays holds how long after its creation the leader and the follower apply an entry.
	delays [2]atomic.Int64
	// callsFail makes the follower's calls to the leader fail. leaderElsewhere is the result of the
	// follower's probe of the other servers.
	callsFail, leaderElsewhere atomic.Bool
}

func withLagPair(t *testing.T, test func(*testing.T, *lagPair)) {
	synctest.Test(t, func(t *testing.T) {
		dropMetrics(t)
		p := &lagPair{net: memnet.New(1, 0)}
		t.Cleanup(func() { time.Sleep(time.Hour) }) // let pending dials and requests end
		open := func(id string, delay *atomic.Int64) *Store {
			machine := state.NewMachine()
			node, err := consensustest.Open(consensus.Config{ID: id, FSM: machine, Stream: p.net.Peer(id), Multiplier: 1, Faults: consensus.Faults{
				Apply: func(entries []*raft.Log) { time.Sleep(time.Duration(delay.Load()) - time.Since(entries[0].AppendedAt)) },
			}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = node.Stop() })
			s := newAlone(Config{ID: id, Machine: machine, Node: node, Hold: testHold,
				Leader: answering(func(ctx context.Context) (uint64, error) {
					if p.callsFail.Load() {
						return 0, errors.New("no connection")
					}
					return p.leader.Node.ReadIndex(ctx, false)
				})})
			s.Peers = probed{leader: &p.leaderElsewhere}
			s.CaughtUp()
			go func() { _ = s.WatchLag(t.Context(), func() int { return 1 }) }()
			return s
		}
		p.leader = open("a", &p.delays[0])
		p.follower = open("b", &p.delays[1])
		_, err := p.leader.Node.Bootstrap()
		if err := errors.Join(err, p.leader.Node.WaitLeader(t.Context()), p.leader.Node.AddNonvoter(t.Context(), "b")); err != nil {
			t.Fatal(err)
		}
		set(t, p.leader, "key", "old")
		time.Sleep(time.Second)
		test(t, p)
	})
}

func TestLagIsTheAgeOfTheAppliedState(t *testing.T) {
	for name, c := range map[string]struct {
		writes, behind bool
		delay          time.Duration
	}{
		"idle":                {},
		"busy":                {writes: true},
		"always a bit behind": {writes: true, delay: 2 * time.Second},
		"far behind":          {writes: true, delay: 6 * time.Second, behind: true},
	} {
		t.Run(name, func(t *testing.T) {
			withLagPair(t, func(t *testing.T, p *lagPair) {
				p.delays[1].Store(int64(c.delay))
				const pause = 70 * time.Millisecond
				for i := range 300 {
					if c.writes {
						set(t, p.leader, "key", fmt.Sprint(i))
					}
					time.Sleep(pause)
					lag, behind := p.follower.Lag(), p.follower.Behind() != nil
					if lag > c.delay+2*lagInterval || i > 150 && (lag < c.delay-pause || behind != c.behind) || p.leader.Lag() != 0 {
						t.Fatalf("step %d: the leader lags by %v, the follower by %v; behind: %v", i, p.leader.Lag(), lag, behind)
					}
				}
			})
		})
	}
}

func TestFollowerThatReceivesOnlyHeartbeatsLags(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		p.net.Throttle("b", 5000) // per stream, so the large entry does not delay heartbeats
		set(t, p.leader, "large", string(make([]byte, 200<<10)))
		set(t, p.leader, "key", "new")
		time.Sleep(5 * time.Second)
		if contact := p.follower.Node.LastContact(); contact > time.Second {
			t.Fatalf("no heartbeat for %v", contact)
		}
		if _, meta, err := p.follower.View(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale}); err != nil || meta.LastContact < 5*time.Second || p.follower.Behind() == nil {
			t.Errorf("got %+v, %v; behind: %v", meta, err, p.follower.Behind())
		}
		bounded := mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: 2 * time.Second}
		if _, _, err := p.follower.View(t.Context(), bounded); mvcc.CodeOf(err) != mvcc.NotReady {
			t.Errorf("got %v with max_stale", err)
		}
		p.net.Throttle("b", 0)
		time.Sleep(time.Minute)
		if err := p.follower.Behind(); err != nil {
			t.Error(err)
		}
		read(t.Context(), p.follower, bounded, "key").is(t, "new", 0)
	})
}

func TestFollowerWithoutALeaderIsNotBehind(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		p.net.Cut("a", "b")
		time.AfterFunc(10*time.Second, p.net.Heal)
		for i := range 300 {
			if time.Sleep(100 * time.Millisecond); p.follower.Behind() != nil {
				t.Fatalf("step %d: %v", i, p.follower.Behind())
			}
		}
	})
}

func TestCutOffFollowerIsDetachedUntilItHasCaughtUp(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		after := func(d time.Duration, when string, cutOff, detached bool) {
			t.Helper()
			time.Sleep(d) // in virtual time
			if p.follower.CutOff() != cutOff || p.follower.Detached() != detached || p.leader.CutOff() || p.leader.Detached() {
				t.Fatalf("%s: cut off: %v, detached: %v", when, p.follower.CutOff(), p.follower.Detached())
			}
		}
		p.leaderElsewhere.Store(true)
		p.delays[1].Store(int64(10 * time.Second))
		set(t, p.leader, "key", "late")
		after(8*time.Second, "while it merely lags", false, false)
		after(5*time.Second, "after the lag", false, false)

		p.leaderElsewhere.Store(false)
		p.callsFail.Store(true)
		after(2*time.Second, "after a short failure", false, false)
		after(10*time.Second, "while no server has a leader", true, false)
		p.leaderElsewhere.Store(true)
		after(time.Second, "while another server has a leader", true, true)
		p.leaderElsewhere.Store(false)
		after(5*time.Second, "during an election", true, true)

		set(t, p.leader, "key", "new")
		p.callsFail.Store(false)
		after(5*time.Second, "while it catches up", false, true)
		after(6*time.Second, "after it has caught up", false, false)
	})
}

func TestLeaderThatAppliesLateLags(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		p.delays[0].Store(int64(5 * time.Second))
		time.AfterFunc(4*time.Second, func() {
			if lag := p.leader.Lag(); lag < 4*time.Second {
				t.Errorf("the lag is %v", lag)
			}
		})
		set(t, p.leader, "key", "new")
	})
}

func TestWokenQueryHonorsMaxStale(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		p.delays[1].Store(int64(2 * time.Second))
		o := mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: time.Second, Index: p.follower.Machine.View().Index, Wait: time.Minute}
		set(t, p.leader, "key", "outdated")
		time.Sleep(time.Second / 2)
		set(t, p.leader, "key", "new")
		if e, _, err := readKey(t.Context(), p.follower, o, &kv.Get{Key: "key"}); err != nil || string(e.Value) != "new" {
			t.Errorf("got %+v, %v", e, err)
		}
	})
}
