// Package removal decides whether a server may be removed from the Raft configuration. Every
// removal must pass this check, whether an operator, a leave or Autopilot has asked for it.
//
// Raft uses a new configuration as soon as the leader has appended it, even if it never commits.
// Suppose that one of three voters is down, and the leader removes the voter that still works. The
// leader then needs the vote of the server that is down, and restarting the removed server does not
// restore the quorum.
package removal

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/kv/mvcc"
)

// SilentFor is how long a voter must not have responded to the leader to count as unresponsive. It
// equals ten election timeouts.
const SilentFor = 5 * time.Second

// evidenceTimeout limits the requests of one check. It is much shorter than the time for which a
// leaving server waits for its removal.
const evidenceTimeout = time.Second

// Raft is the leader's Raft node.
type Raft interface {
	Peers() []consensus.Peer
	FollowerProgress() map[string]consensus.Progress
	Verify(ctx context.Context) error
}

// Guard checks removals on the leader.
type Guard struct {
	Raft Raft
	// Member returns the gossip member with a node ID. It returns false for a pruned server.
	Member func(id string) (gossip.Member, bool)
	// Departing asks a server whether it is leaving of its own accord. It returns false if the
	// server does not respond.
	Departing func(ctx context.Context, id string) bool
}

// Check returns an error if the voters that would remain without the server id have no quorum. The
// error names the voters that are down. A voter is down if either gossip or Raft says so.
//
// Newer evidence overrules gossip in two situations:
//
//   - A voter that has left counts as up if it confirms that it is still waiting for its own
//     removal. If two of three servers leave at once, neither could be removed otherwise, and the
//     third would lose its quorum when they stop.
//   - A server that no longer responds to the leader can be removed if the other voters prove their
//     quorum, by confirming the leadership now. A dead server can thus be removed while a firewall
//     blocks only the gossip of another voter.
func (g Guard) Check(ctx context.Context, id string) error {
	others, target := g.voters(id)
	if target == nil || len(others) == 0 || hasQuorum(others, voter.isUp) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	for i, v := range others {
		others[i].departing = v.status == gossip.Left && v.keepsVoting() && g.Departing(ctx, v.id)
	}
	if hasQuorum(others, voter.isUp) || (!target.responds && g.hasQuorumWithout(ctx, id)) {
		return nil
	}
	var down []string
	for _, v := range others {
		if !v.isUp() {
			down = append(down, v.name+" "+v.whyDown())
		}
	}
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
		"cannot remove server %s: %d voters would remain with %d reachable, but quorum requires %d. Start or remove the unreachable servers first: %s",
		target.name, len(others), len(others)-len(down), quorum(len(others)), strings.Join(down, ", "))}
}

// hasQuorumWithout reports whether a quorum confirms the leadership without the help of the server
// id, and without a server that is stopping.
func (g Guard) hasQuorumWithout(ctx context.Context, id string) bool {
	if err := g.Raft.Verify(ctx); err != nil {
		return false
	}
	others, target := g.voters(id)
	return target == nil || (!target.responds && hasQuorum(others, voter.keepsVoting))
}

// voter is what the leader knows about one voter.
type voter struct {
	id   string
	name string // the name and node ID, for messages
	// status is gossip.None if the voter is not a member, for example because it was pruned.
	status   gossip.Status
	stopping bool
	// responds is true if the leader has recently counted an acknowledgment from the voter.
	responds bool
	// fresh is true if the voter has lost its Raft state.
	fresh bool
	// departing is true if the voter has left, but has just confirmed that it is still running.
	departing bool
}

func (v voter) keepsVoting() bool { return v.responds && !v.stopping }

func (v voter) isUp() bool { return v.keepsVoting() && (v.status == gossip.Alive || v.departing) }

// whyDown completes a sentence about a voter that is not up.
func (v voter) whyDown() string {
	switch {
	case v.status == gossip.None:
		return "is not in the member list"
	case v.status != gossip.Alive:
		return "has the status " + v.status.String()
	case v.stopping:
		return "is stopping"
	case v.fresh:
		return "has lost its Raft state"
	}
	return "does not respond to the leader"
}

// voters returns the voters other than id, and the voter id itself. target is nil if id is not a
// voter.
func (g Guard) voters(id string) (others []voter, target *voter) {
	progress := g.Raft.FollowerProgress()
	for _, p := range g.Raft.Peers() {
		if !p.Voter {
			continue
		}
		v := voter{id: p.ID, name: "with ID " + p.ID}
		if m, ok := g.Member(p.ID); ok {
			v.name, v.status, v.stopping = fmt.Sprintf("%q (id %s)", m.Name, p.ID), m.Status, m.Stopping
		}
		known, isFollower := progress[p.ID]
		v.fresh = known.Fresh
		switch {
		case !isFollower:
			v.responds = true
		case known.LastContact < 0: // a new leader has had no responses yet, so it relies on gossip
			v.responds = v.status == gossip.Alive
		default:
			v.responds = known.LastContact < SilentFor && !known.Fresh
		}
		if p.ID == id {
			target = &v
		} else {
			others = append(others, v)
		}
	}
	return others, target
}

// hasQuorum reports whether counts is true for a quorum of the voters.
func hasQuorum(voters []voter, counts func(voter) bool) bool {
	counted := slices.DeleteFunc(slices.Clone(voters), func(v voter) bool { return !counts(v) })
	return len(counted) >= quorum(len(voters))
}

func quorum(voters int) int { return voters/2 + 1 }
