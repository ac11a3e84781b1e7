package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/cluster/operator"
	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
)

const (
	// departLimit is how long a leaving agent may take to transfer leadership and announce its
	// leave. An agent that is cut off from the others stops after that time.
	departLimit = 3 * time.Second
	// leaveLimit is how long a leaving server waits for the leader to remove it from the Raft
	// configuration. leavePollInterval is how often it checks the configuration meanwhile.
	leaveLimit        = 5 * time.Second
	leavePollInterval = 50 * time.Millisecond
	// promotionLimit is how long one of the last voters delays its leave, so that other servers can
	// be promoted to voters. It covers three rounds of Autopilot. The sum of this and the other
	// limits must fit into the 15 seconds that a leave may take after a signal.
	promotionLimit = 6 * time.Second
	// successorLimit is the timeout for polling the status of the other voters.
	successorLimit = 500 * time.Millisecond
	// fewVoters is the largest number of voters that tolerates no failure.
	fewVoters = 2
)

// Departure prepares the cluster for this agent's absence, either for a restart ([Departure.Pause])
// or for a permanent leave ([Departure.Run]).
type Departure struct {
	Members *Members
	// Node is this server's Raft node, and Operator transfers its leadership. Both are nil on a
	// client agent.
	Node      *consensus.Node
	Operator  *operator.Server
	Inspector *Inspector
	Logger    *slog.Logger
}

// Pause transfers leadership to another server, if this server is the leader and has peers. The
// other servers can then continue at once, instead of waiting for an election timeout. Pause
// returns false only if the transfer failed.
func (d *Departure) Pause(ctx context.Context) bool {
	if d.Node == nil || !d.Node.Leading() || len(d.Node.Peers()) < 2 {
		return true
	}
	if err := d.Operator.HandOver(ctx, ""); err != nil {
		d.Logger.Warn("cannot transfer leadership", "error", err)
		return false
	}
	return true
}

// Run leaves the cluster permanently. It transfers leadership and leaves the gossip pool. On a
// server, it then waits until the new leader has removed this server from the Raft configuration.
//
// A leader never removes itself. If the entry for that removal reached no other server, the former
// leader could not campaign after a restart. It would also deny its vote to the other servers,
// because their logs are shorter.
func (d *Departure) Run(ctx context.Context) {
	log := d.Logger
	announcing, cancel := context.WithTimeout(ctx, departLimit)
	defer cancel()
	several := d.Node != nil && len(d.Node.Peers()) > 1
	d.Pause(announcing)
	if err := d.Members.Leave(announcing); err != nil {
		log.Warn("cannot announce that this agent is leaving", "error", err)
		if !d.Members.HeardLately() {
			// No member is reachable, so no leader will remove this server, and waiting is
			// pointless.
			return
		}
		// The leave was not acknowledged, but some member is reachable. Continue, because that member
		// has probably received the leave.
	}
	if several {
		limited, cancel := context.WithTimeout(ctx, leaveLimit)
		defer cancel()
		// Transfer again, because the first transfer may have failed, or another leaving server may
		// have made this server the leader.
		d.Pause(limited)
		d.awaitRemoval(limited, d.Members.ID)
	}
}

// Prepare must be called before Run. If this server is one of the last two running voters, and
// another running server has no vote yet, Prepare waits up to promotionLimit for that server's
// promotion. That situation arises during a rolling restart.
//
// If the wait times out, Prepare returns an error only on the last running voter. The server must
// then stop without leaving, so that it remains a voter. The other of the last two voters leaves
// anyway. Its host may never return, and if it stayed a voter, the remaining voter alone would have
// no quorum.
func (d *Departure) Prepare(ctx context.Context) error {
	if d.Node == nil {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, promotionLimit)
	defer cancel()
	// Mark this server as leaving before polling the other voters. If two servers leave at once, at
	// least one of them then sees that the other is leaving.
	d.Members.departing.Store(true)
	staying := map[string]bool{}
	unavailable := d.unavailableVoters(waiting, staying)
	for {
		if _, successors := d.awaitedWithout(unavailable); len(successors) == 0 {
			return nil
		}
		if !backoff.Sleep(waiting, leavePollInterval) {
			break
		}
	}
	// Poll again: a voter may have stopped meanwhile, or may only have been slow to respond before.
	voters, successors := d.awaitedWithout(d.unavailableVoters(ctx, staying))
	switch {
	case len(successors) == 0:
		return nil
	case voters > 1:
		d.Logger.Warn("leaving although a running server has not become a voter", "server", successors[0].Name, "timeout", promotionLimit)
		return nil
	}
	// Before stopping, wait for the removal of voters that began to leave just before this server.
	// Their removal cannot commit without this server. They would otherwise remain voters, and the
	// cluster would lack their votes for a quorum.
	removing, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	for _, p := range d.Node.Peers() {
		if p.Voter && p.ID != d.Members.ID {
			d.awaitRemoval(removing, p.ID)
		}
	}
	return fmt.Errorf("this server stops without leaving, because it is the last running voter and the cluster needs its data: %s has not caught up and become a voter within %v. "+
		"Keep this server's data directory, start it again, and repeat the leave once \"muster operator raft list-peers\" shows the new voters",
		successors[0].Name, promotionLimit)
}

// awaitedWithout returns the number of running voters, and the non-voters whose promotion this
// server should wait for, like [awaitedVoters]. It ignores the servers in unavailable.
func (d *Departure) awaitedWithout(unavailable map[string]bool) (running int, successors []gossip.Member) {
	servers := slices.DeleteFunc(slices.Clone(d.Members.Servers()), func(m gossip.Member) bool { return unavailable[m.ID] })
	return awaitedVoters(d.Members.ID, d.Node.Peers(), servers)
}

// unavailableVoters returns the IDs of the other voters that are about to leave or do not respond.
// It polls them by RPC, because gossip would show either condition only later. It skips the poll
// and returns nil if every running server is a voter.
//
// staying accumulates, across calls, the voters that responded and were not leaving. Such a voter
// still counts as available if it begins to leave later, because it will then see that this server
// is leaving, and stay.
func (d *Departure) unavailableVoters(ctx context.Context, staying map[string]bool) map[string]bool {
	peers, servers := d.Node.Peers(), d.Members.Servers()
	if !slices.ContainsFunc(servers, func(m gossip.Member) bool { return isRunning(m) && !isVoter(peers, m.ID) }) {
		return nil
	}
	var others []string
	for _, m := range servers {
		if m.ID != d.Members.ID && isRunning(m) && isVoter(peers, m.ID) {
			others = append(others, m.ID)
		}
	}
	statuses, unavailable := recovery.Poll(ctx, successorLimit, others, d.Inspector.Status), map[string]bool{}
	for _, id := range others {
		s, responded := statuses[id]
		if responded && !s.Departing {
			staying[id] = true
		}
		if !responded || !staying[id] {
			unavailable[id] = true
		}
	}
	return unavailable
}

// awaitedVoters returns the number of running voters, and the running non-voters that should be
// promoted before the server self leaves. The list is empty if self is not a voter, or if more than
// fewVoters voters are running.
func awaitedVoters(self string, peers []consensus.Peer, members []gossip.Member) (running int, successors []gossip.Member) {
	for _, m := range members {
		switch {
		case !isRunning(m):
		case isVoter(peers, m.ID):
			running++
		default:
			successors = append(successors, m)
		}
	}
	if running > fewVoters || !isVoter(peers, self) {
		return running, nil
	}
	return running, successors
}

func isRunning(m gossip.Member) bool { return m.IsServer() && m.Status == gossip.Alive && !m.Stopping }

func isVoter(peers []consensus.Peer, id string) bool {
	return slices.ContainsFunc(peers, func(p consensus.Peer) bool { return p.ID == id && p.Voter })
}

// awaitRemoval waits until the server with the ID is no longer in this server's copy of the Raft
// configuration, or until ctx is canceled.
func (d *Departure) awaitRemoval(ctx context.Context, id string) {
	for range loop.NowAndTicks(ctx, leavePollInterval) {
		if !slices.ContainsFunc(d.Node.Peers(), func(p consensus.Peer) bool { return p.ID == id }) {
			return
		}
	}
}
