package operator

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// server describes a follower as gossip and Raft see it.
type server struct {
	status gossip.Status
	// contact is the age of the follower's last response at the start of the test, or negative if
	// there was none. Unless the follower is mute, it responds to the heartbeats of Verify.
	contact                                    time.Duration
	mute, stopping, fresh, nonvoter, departing bool
}

const recently = 100 * time.Millisecond

var (
	healthy  = server{status: gossip.Alive, contact: recently}
	crashed  = server{status: gossip.Alive, contact: recently, mute: true} // nobody has noticed yet
	hung     = server{status: gossip.Alive, contact: SilentFor, mute: true}
	dead     = server{status: gossip.Failed, contact: SilentFor, mute: true}
	blocked  = server{status: gossip.Failed, contact: recently} // only its gossip is blocked
	left     = server{status: gossip.Left, contact: recently}
	leaving  = server{status: gossip.Left, contact: recently, departing: true}
	pruned   = server{status: gossip.None, contact: recently}
	stopping = server{status: gossip.Alive, contact: recently, stopping: true}
	wiped    = server{status: gossip.Alive, contact: recently, fresh: true}
)

// cluster has the leader "a", and followers with the IDs "b", "c" and so on.
type cluster struct {
	followers []server
	began     time.Time
	verified  time.Time // when Verify was last called
}

func newGuard(followers ...server) (*RemovalGuard, *cluster) {
	c := &cluster{followers: followers, began: time.Now()}
	return NewRemovalGuard(c, c, c), c
}

func (c *cluster) Peers() []consensus.Peer {
	peers := []consensus.Peer{{ID: "a", Voter: true}}
	for i, s := range c.followers {
		peers = append(peers, consensus.Peer{ID: string(rune('b' + i)), Voter: !s.nonvoter})
	}
	return peers
}

func (c *cluster) FollowerProgress() map[string]consensus.Progress {
	progress := map[string]consensus.Progress{}
	for i, s := range c.followers {
		switch {
		case !s.mute && !c.verified.IsZero():
			s.contact = time.Since(c.verified)
		case s.contact >= 0:
			s.contact += time.Since(c.began)
		}
		progress[string(rune('b'+i))] = consensus.Progress{Voter: !s.nonvoter, LastContact: s.contact, Uninitialized: s.fresh}
	}
	return progress
}

func (c *cluster) Verify(context.Context) error {
	c.verified = time.Now()
	return nil
}

// RemoveServer takes a moment, as the commit of a configuration does.
func (c *cluster) RemoveServer(_ context.Context, id string) error {
	time.Sleep(time.Millisecond)
	c.followers[id[0]-'b'].nonvoter = true
	return nil
}

func (c *cluster) ServerAddress(id string) string { return id }

func (c *cluster) Server(id string) (gossip.Member, bool) {
	s := healthy
	if id != "a" {
		s = c.followers[id[0]-'b']
	}
	return gossip.Member{Name: "server-" + id, Status: s.status, Stopping: s.stopping}, s.status != gossip.None
}

func (c *cluster) Departing(_ context.Context, id string) bool {
	return c.followers[id[0]-'b'].departing
}

func TestCheck(t *testing.T) {
	unheard := func(s server) server {
		s.contact = -1
		return s
	}
	for _, c := range []struct {
		name, remove string
		followers    []server
		refusal      string // the end of the error, or "" if the removal is allowed
	}{
		{"all are healthy", "b", []server{healthy, healthy}, ""},
		{"the leader goes", "a", []server{healthy}, ""},
		{"the only voter is left to Raft", "a", nil, ""},
		{"a non-voter goes", "b", []server{{nonvoter: true}, dead}, ""},
		{"a non-voter does not count", "b", []server{healthy, {nonvoter: true}}, ""},
		{"the dead server goes", "b", []server{dead, healthy}, ""},
		{"the wiped server goes", "b", []server{wiped, healthy}, ""},
		{"one of the four others is dead", "b", []server{healthy, dead, healthy, healthy}, ""},

		{"the other is dead", "b", []server{pruned, dead},
			`server with ID b: 2 voters would remain with 1 reachable, but quorum requires 2. Start or remove the unreachable servers first: "server-c" (id c) has the status failed`},
		{"the other has just crashed", "b", []server{leaving, crashed}, "(id c) does not respond to the leader"},
		{"the other hangs", "b", []server{healthy, hung}, "(id c) does not respond to the leader"},
		{"the other has failed", "b", []server{healthy, blocked}, "(id c) has the status failed"},
		{"the other was forced to leave", "b", []server{left, left}, "(id c) has the status left"},
		{"the other is pruned", "b", []server{pruned, pruned}, "with ID c is not in the member list"},
		{"the other is stopping", "b", []server{left, stopping}, "(id c) is stopping"},
		{"the other is wiped", "b", []server{healthy, wiped}, "(id c) has lost its Raft state"},
		{"two of the four others are down", "b", []server{healthy, wiped, healthy, dead},
			`first: "server-c" (id c) has lost its Raft state, "server-e" (id e) has the status failed`},

		{"a new leader asks the voters", "b", []server{unheard(healthy), unheard(healthy)}, ""},
		{"a new leader's predecessor has crashed", "b", []server{unheard(leaving), unheard(crashed)}, "(id c) does not respond to the leader"},
		{"a new leader knows of a failure", "b", []server{unheard(healthy), unheard(dead)}, "(id c) has the status failed"},

		{"two leave at once", "b", []server{leaving, leaving}, ""},
		{"the other has only begun to leave", "b", []server{leaving, {status: gossip.Leaving, departing: true}}, ""},
		{"a departing voter has failed", "b", []server{leaving, {status: gossip.Failed, departing: true}}, "(id c) has the status failed"},
		{"a dead server beside a blocked voter", "b", []server{dead, blocked}, ""},
		{"the same at a new leader", "b", []server{unheard(dead), blocked}, ""},
		{"the blocked voter has died", "b", []server{dead, {status: gossip.Failed, contact: recently, mute: true}}, "(id c) has the status failed"},
		{"the dead server returns", "b", []server{{status: gossip.Failed, contact: SilentFor}, blocked}, "(id c) has the status failed"},
		{"a dead server beside a stopping voter", "b", []server{dead, stopping}, "(id c) is stopping"},
	} {
		synctest.Test(t, func(t *testing.T) {
			guard, _ := newGuard(c.followers...)
			err := guard.Check(t.Context(), c.remove)
			switch {
			case err == nil && c.refusal != "":
				t.Errorf("%s: the removal is allowed, want the refusal %q", c.name, c.refusal)
			case err != nil && (c.refusal == "" || !strings.HasSuffix(err.Error(), c.refusal)):
				t.Errorf("%s: got the refusal %q, want %q", c.name, err, c.refusal)
			}
		})
	}
}

// Either of two healthy followers may be removed, but not both, because the third follower is dead.
func TestConcurrentRemovals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guard, c := newGuard(healthy, healthy, dead)
		results := make(chan error)
		for _, id := range []string{"b", "c"} {
			go func() { results <- guard.Remove(t.Context(), id) }()
		}
		if first, second := <-results, <-results; (first == nil) == (second == nil) || c.followers[0].nonvoter == c.followers[1].nonvoter {
			t.Errorf("the removals returned %v and %v", first, second)
		}
	})
}
