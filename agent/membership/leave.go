package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/recovery"
)

const (
	// departLimit bounds how long an agent that leaves tells the others so, with
	// the hand-over of leadership: one that is cut off from them ends after that.
	departLimit = 3 * time.Second
	// leaveLimit bounds how long the others may take, once they know, to take a
	// server out of Raft, and leavePollInterval is between two looks whether they did.
	leaveLimit        = 5 * time.Second
	leavePollInterval = 50 * time.Millisecond
	// promotionLimit bounds how long one of the last voters waits for others. It covers three rounds of Autopilot.
	// Together with the other limits, it must fit into the 15 seconds that a leave has after a signal.
	promotionLimit = 6 * time.Second
	// successorLimit bounds a request for the status of other servers.
	successorLimit = 500 * time.Millisecond
	// fewVoters is the largest number of voters that tolerates no failure.
	fewVoters = 2
)

// Departure takes an agent out of its cluster: for a while, as when it is started anew, or
// for good.
type Departure struct {
	Members *Members
	// Node is this server's part of Raft; nil on a client agent.
	Node *consensus.Node
	// HandOver makes another server the leader: the one with an ID, or any.
	HandOver func(ctx context.Context, id string) error
	Logger   *slog.Logger
	// Status is [Inspector.Status].
	Status func(ctx context.Context, id string) (ServerStats, error)
}

// Pause hands leadership over, if this server leads others: they go on at once, and need
// not find out that it is silent. It reports whether they are without this leader.
func (d *Departure) Pause(ctx context.Context) bool {
	if d.Node == nil || !d.Node.Leading() || len(d.Node.Peers()) < 2 {
		return true
	}
	if err := d.HandOver(ctx, ""); err != nil {
		d.Logger.Warn("cannot transfer leadership", "error", err)
		return false
	}
	return true
}

// Run says goodbye: leadership is handed over, the pool is left, and a server waits until
// the others have taken it out of Raft.
//
// A leader never removes itself. If that entry reached no other server, it could not campaign
// after a restart, and would deny its vote to the others, whose logs are shorter.
func (d *Departure) Run(ctx context.Context) {
	log := d.Logger
	announcing, cancel := context.WithTimeout(ctx, departLimit)
	defer cancel()
	several := d.Node != nil && len(d.Node.Peers()) > 1
	d.Pause(announcing)
	if err := d.Members.Leave(announcing); err != nil {
		log.Warn("cannot announce that this agent is leaving", "error", err)
		if !d.Members.HeardLately() {
			// Nobody hears it, so nobody will take this server out either.
			return
		}
		// Agents of older versions take a leave over without a word.
	}
	if several {
		limited, cancel := context.WithTimeout(ctx, leaveLimit)
		defer cancel()
		d.Pause(limited) // the transfer may have failed, or another leaving server may have chosen this one
		d.awaitRemoval(limited, d.Members.ID)
	}
}

// Prepare precedes Run. It delays the leave of one of the last voters while a running server has no vote, as in a rolling restart.
// Only the last running voter then returns an error. The server must stop without leaving, so that it remains a voter.
func (d *Departure) Prepare(ctx context.Context) error {
	if d.Node == nil {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, promotionLimit)
	defer cancel()
	d.Members.departing.Store(true) // before the poll, so that one of two servers that leave at once sees the other
	staying := map[string]bool{}
	unavailable := d.unavailableVoters(waiting, staying)
	for {
		if _, successors := d.awaitedWithout(unavailable); len(successors) == 0 {
			return nil
		}
		hasTime := backoff.Sleep(waiting, leavePollInterval)
		if !hasTime {
			break
		}
	}
	voters, successors := d.awaitedWithout(d.unavailableVoters(ctx, staying)) // one may have stopped, or have been slow
	switch {
	case len(successors) == 0:
		return nil
	case voters > 1:
		d.Logger.Warn("leaving although a running server has not become a voter", "server", successors[0].Name, "timeout", promotionLimit)
		return nil
	}
	// A voter that has begun to leave just before this one needs it for its removal. Otherwise its vote would stay, and be missed.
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

// awaitedWithout is [awaitedVoters] without some voters.
func (d *Departure) awaitedWithout(unavailable map[string]bool) (running int, successors []gossip.Member) {
	servers := slices.DeleteFunc(slices.Clone(d.Members.Servers()), func(m gossip.Member) bool { return unavailable[m.ID] })
	return awaitedVoters(d.Members.ID, d.Node.Peers(), servers)
}

// unavailableVoters returns the IDs of the other voters that are about to leave or do not respond, which gossip shows only
// later. It polls them only if a running server has no vote.
//
// staying collects the voters that were not leaving when they responded. If one begins to leave later, it finds
// this server leaving, and stays.
func (d *Departure) unavailableVoters(ctx context.Context, staying map[string]bool) map[string]bool {
	peers, servers := d.Node.Peers(), d.Members.Servers()
	if d.Status == nil || !slices.ContainsFunc(servers, func(m gossip.Member) bool { return isRunning(m) && !isVoter(peers, m.ID) }) {
		return nil
	}
	var others []string
	for _, m := range servers {
		if m.ID != d.Members.ID && isRunning(m) && isVoter(peers, m.ID) {
			others = append(others, m.ID)
		}
	}
	statuses, unavailable := recovery.Poll(ctx, successorLimit, others, d.Status), map[string]bool{}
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

// awaitedVoters returns the number of voters that are running, and the servers that should become voters before the one with the ID self leaves.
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

// awaitRemoval waits until a server is no longer in the Raft configuration that this one has.
func (d *Departure) awaitRemoval(ctx context.Context, id string) {
	look := time.NewTicker(leavePollInterval)
	defer look.Stop()
	for {
		in := false
		for _, p := range d.Node.Peers() {
			in = in || p.ID == id
		}
		if !in {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
	}
}
