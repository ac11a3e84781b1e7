package removal

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// server describes a follower as gossip and Raft see it.
type server struct {
	status                               gossip.Status
	contact                              time.Duration
	stopping, fresh, nonvoter, departing bool
}

var (
	healthy  = server{status: gossip.Alive}
	hung     = server{status: gossip.Alive, contact: SilentFor}
	dead     = server{status: gossip.Failed, contact: SilentFor}
	blocked  = server{status: gossip.Failed} // it still votes, or has died only a moment ago
	left     = server{status: gossip.Left}
	leaving  = server{status: gossip.Left, departing: true}
	pruned   = server{status: gossip.None}
	stopping = server{status: gossip.Alive, stopping: true}
	wiped    = server{status: gossip.Alive, fresh: true}
)

// cluster has the leader "a", and followers with the IDs "b", "c" and so on.
type cluster struct {
	followers []server
	// verify runs when the leadership is checked. If it is nil, a quorum confirms the leadership.
	verify func(*cluster) error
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
		progress[string(rune('b'+i))] = consensus.Progress{Voter: !s.nonvoter, LastContact: s.contact, Fresh: s.fresh}
	}
	return progress
}

func (c *cluster) Verify(context.Context) error {
	if c.verify == nil {
		return nil
	}
	return c.verify(c)
}

func (c *cluster) member(id string) (gossip.Member, bool) {
	s := healthy
	if id != "a" {
		s = c.followers[id[0]-'b']
	}
	return gossip.Member{Name: "server-" + id, Status: s.status, Stopping: s.stopping}, s.status != gossip.None
}

func (c *cluster) departing(_ context.Context, id string) bool {
	return c.followers[id[0]-'b'].departing
}

func TestCheck(t *testing.T) {
	noQuorum := func(*cluster) error { return consensus.ErrTimeout }
	targetReturns := func(c *cluster) error {
		c.followers[0] = blocked
		return nil
	}
	unheard := func(status gossip.Status) server { return server{status: status, contact: -1} }
	for _, c := range []struct {
		name, remove string
		followers    []server
		verify       func(*cluster) error
		refusal      string // the end of the error, or "" if the removal is allowed
	}{
		{"all are healthy", "b", []server{healthy, healthy}, nil, ""},
		{"the leader goes", "a", []server{healthy}, nil, ""},
		{"the only voter is left to Raft", "a", nil, nil, ""},
		{"a non-voter goes", "b", []server{{nonvoter: true}, dead}, nil, ""},
		{"a non-voter does not count", "b", []server{healthy, {nonvoter: true}}, nil, ""},
		{"the dead server goes", "b", []server{dead, healthy}, noQuorum, ""},
		{"the wiped server goes", "b", []server{wiped, healthy}, nil, ""},
		{"one of the four others is dead", "b", []server{healthy, dead, healthy, healthy}, nil, ""},

		{"the other is dead", "b", []server{pruned, dead}, nil,
			`server with ID b: 2 voters would remain with 1 reachable, but quorum requires 2. Start or remove the unreachable servers first: "server-c" (id c) has the status failed`},
		{"the other hangs", "b", []server{healthy, hung}, nil, "(id c) does not respond to the leader"},
		{"the other has just failed", "b", []server{healthy, blocked}, nil, "(id c) has the status failed"},
		{"the other has left", "b", []server{left, left}, nil, "(id c) has the status left"},
		{"the other is pruned", "b", []server{pruned, pruned}, nil, "with ID c is not in the member list"},
		{"the other is stopping", "b", []server{left, stopping}, nil, "(id c) is stopping"},
		{"the other is wiped", "b", []server{healthy, wiped}, nil, "(id c) has lost its Raft state"},
		{"two of the four others are down", "b", []server{healthy, wiped, healthy, dead}, nil, `Raft state, "server-e" (id e) has the status failed`},

		{"a new leader trusts gossip", "b", []server{unheard(gossip.Alive), unheard(gossip.Alive)}, nil, ""},
		{"a new leader knows of a failure", "b", []server{unheard(gossip.Alive), unheard(gossip.Failed)}, nil, "(id c) has the status failed"},

		{"two leave at once", "b", []server{leaving, leaving}, nil, ""},
		{"a departing voter has failed", "b", []server{leaving, {status: gossip.Failed, departing: true}}, nil, "(id c) has the status failed"},
		{"a blocked voter proves the quorum", "b", []server{dead, blocked}, nil, ""},
		{"a blocked voter proves it to a new leader", "b", []server{unheard(gossip.Failed), blocked}, nil, ""},
		{"the blocked voter has died", "b", []server{dead, blocked}, noQuorum, "(id c) has the status failed"},
		{"the proof needed the target", "b", []server{dead, blocked}, targetReturns, "(id c) has the status failed"},
		{"the proof came from a stopping voter", "b", []server{dead, stopping}, nil, "(id c) is stopping"},
	} {
		t.Run(c.name, func(t *testing.T) {
			raft := &cluster{followers: c.followers, verify: c.verify}
			err := Guard{Raft: raft, Member: raft.member, Departing: raft.departing}.Check(t.Context(), c.remove)
			switch {
			case err == nil && c.refusal != "":
				t.Errorf("the removal is allowed, want the refusal %q", c.refusal)
			case err != nil && (c.refusal == "" || !strings.HasSuffix(err.Error(), c.refusal)):
				t.Errorf("got the refusal %q, want %q", err, c.refusal)
			}
		})
	}
}
