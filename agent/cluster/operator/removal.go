package operator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// This file decides whether a server may be removed from the Raft configuration. Every
// removal must pass this check, whether an operator, a leave or Autopilot has asked for it.
//
// Raft uses a new configuration as soon as the leader has appended it, even if it never commits.
// Suppose that one of three voters is down, and the leader removes the voter that still works. The
// leader then needs the vote of the server that is down, and restarting the removed server does not
// restore the quorum.

// SilentFor is how long a voter must not have responded to the leader to count as unresponsive. It
// equals ten election timeouts.
const SilentFor = 5 * time.Second

const (
	// evidenceTimeout is how long a check waits for responses from the voters. It is much shorter
	// than the time for which a leaving server waits for its removal.
	evidenceTimeout = time.Second
	evidencePoll    = 10 * time.Millisecond
)

// GuardedRaft is the leader's Raft node.
type GuardedRaft interface {
	Peers() []consensus.Peer
	FollowerProgress() map[string]consensus.Progress
	// Verify sends a heartbeat to all voters, and returns when a quorum has responded.
	Verify(ctx context.Context) error
	RemoveServer(ctx context.Context, id string) error
}

// Departures asks a server whether it is leaving of its own accord; see membership.Inspector.
type Departures interface {
	Departing(ctx context.Context, id string) bool
}

// RemovalGuard removes servers on the leader, if that is safe.
type RemovalGuard struct {
	raft       GuardedRaft
	members    Members
	departures Departures
	removing   chan struct{} // a semaphore with one slot
}

// NewRemovalGuard returns a RemovalGuard for a server's Raft node.
func NewRemovalGuard(raft GuardedRaft, members Members, departures Departures) *RemovalGuard {
	return &RemovalGuard{raft: raft, members: members, departures: departures, removing: make(chan struct{}, 1)}
}

// Remove removes a server if [RemovalGuard.Check] allows it. Removals run one at a time. Otherwise two of
// them could pass the check, each by counting on the server that the other removes.
func (g *RemovalGuard) Remove(ctx context.Context, id string) error {
	select {
	case g.removing <- struct{}{}:
		defer func() { <-g.removing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := g.Check(ctx, id); err != nil {
		return err
	}
	return g.raft.RemoveServer(ctx, id)
}

// Check returns an error if the voters that would remain without the server id have no quorum. The
// error names the voters that are down. A voter counts only if it acknowledges a request that the
// leader has sent after the check began, and if gossip shows it as alive and not stopping.
//
// Gossip is overruled in two situations:
//
//   - A voter that has left counts if it confirms that it is still waiting for its own removal. If
//     two of three servers leave at once, neither could be removed otherwise, and the third would
//     lose its quorum when they stop.
//   - If the server id no longer responds to the leader, every voter counts that still does. A dead
//     server can thus be removed while a firewall blocks only the gossip of another voter.
func (g *RemovalGuard) Check(ctx context.Context, id string) error {
	began := time.Now()
	others, target := g.voters(id, began)
	if target == nil || len(others) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	departing := map[string]bool{}
	mayCount := func(v voter) bool {
		return !v.silent && !v.stopping && (v.status == gossip.Alive || departing[v.id] || target.silent)
	}
	for _, v := range others {
		hasLeft := v.status == gossip.Leaving || v.status == gossip.Left
		if hasLeft && !v.silent && !hasQuorum(others, mayCount) {
			departing[v.id] = g.departures.Departing(ctx, v.id)
		}
	}
	counts := func(v voter) bool { return mayCount(v) && v.acknowledged }
	if hasQuorum(others, mayCount) {
		_ = g.raft.Verify(ctx) // only its heartbeats matter, because its quorum may include the target
	}
	for waiting := true; waiting && hasQuorum(others, mayCount); waiting = backoff.Sleep(ctx, evidencePoll) {
		others, target = g.voters(id, began)
		if target == nil || hasQuorum(others, counts) {
			return nil
		}
	}
	if !hasQuorum(others, mayCount) { // the voters have had no time to respond, so do not blame them for that
		counts = mayCount
	}
	var down []string
	for _, v := range others {
		if !counts(v) {
			down = append(down, v.name+" "+v.whyDown())
		}
	}
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
		"cannot remove server %s: %d voters would remain with %d reachable, but quorum requires %d. Start or remove the unreachable servers first: %s",
		target.name, len(others), len(others)-len(down), quorum(len(others)), strings.Join(down, ", "))}
}

// voter is what the leader knows about one voter.
type voter struct {
	id   string
	name string // the name and node ID, for messages
	// status is gossip.None if the voter is not a member, for example because it was pruned.
	status   gossip.Status
	stopping bool
	// fresh is true if the voter has lost its Raft state, so that the leader ignores its responses.
	fresh bool
	// silent is true if the voter has lost its Raft state, or has not responded to the leader for
	// SilentFor.
	silent bool
	// acknowledged is true if the voter has responded to a request that was sent during the check.
	acknowledged bool
}

// whyDown says why a voter does not count toward the quorum. The text follows the voter's name in
// an error message.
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
// voter. began is the time at which the check began.
func (g *RemovalGuard) voters(id string, began time.Time) (others []voter, target *voter) {
	progress := g.raft.FollowerProgress()
	elapsed := time.Since(began)
	for _, p := range g.raft.Peers() {
		if !p.Voter {
			continue
		}
		v := voter{id: p.ID, name: "with ID " + p.ID}
		if m, ok := g.members.Server(p.ID); ok {
			v.name, v.status, v.stopping = fmt.Sprintf("%q (id %s)", m.Name, p.ID), m.Status, m.Stopping
		}
		known, isFollower := progress[p.ID]
		switch {
		case !isFollower: // this server, or any server once this one has lost the leadership
			v.acknowledged = true
		case known.LastContact < 0: // a new leader has had no responses yet, so it relies on gossip
			v.silent = v.status != gossip.Alive
		default:
			v.fresh, v.silent = known.Uninitialized, known.Uninitialized || known.LastContact >= SilentFor
			v.acknowledged = known.LastContact <= elapsed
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
