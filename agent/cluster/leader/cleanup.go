package leader

import (
	"context"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// minVoters is the smallest number of voters that tolerates a failure.
const minVoters = 3

// cleanUp removes dead servers from the Raft configuration. It removes non-voters at once, but
// voters only while enough other voters remain. Otherwise a voter that is merely restarting would
// return without its vote, and the restart of the next voter would lose the quorum. Servers that
// left gracefully are normally removed by removeServers.
func (d *Deps) cleanUp(ctx context.Context, report *Report, inDispute func() bool) {
	voters := d.countVoters() // the report does not include this round's promotions
	var dead []ServerHealth
	for _, s := range report.Servers {
		gone := (s.Status == gossip.None && (d.Autopilot.hasMet(s.ID) || d.pastOrphanGrace())) || s.Status == gossip.Left
		switch {
		case s.Leader || s.Responded || (!gone && s.Status != gossip.Failed):
		case !s.Voter:
			d.remove(ctx, &s)
		case gone: // remove these first: a failed member may still return
			dead = slices.Insert(dead, 0, s)
		default:
			dead = append(dead, s)
		}
	}
	removable := min(len(dead), (voters-1)/2, voters-d.leastVoters(report))
	if removable <= 0 || inDispute() {
		return
	}
	for _, s := range dead[:removable] {
		d.remove(ctx, &s)
	}
}

func (d *Deps) countVoters() int { return len(consensus.Voters(d.Raft.Peers())) }

// leastVoters returns the number of voters that cleanUp must keep. It is the largest of minVoters,
// MinQuorum and the bootstrap_expect of each running server. All servers are considered, because a
// leader that was added later may not have that setting.
func (d *Deps) leastVoters(report *Report) int {
	least := max(minVoters, int(d.Config().MinQuorum))
	for _, m := range d.Pool.Members() {
		if m.Status == gossip.Alive && slices.ContainsFunc(report.Servers, func(s ServerHealth) bool { return s.ID == m.ID }) {
			expect, _ := strconv.Atoi(m.Tags["expect"])
			least = max(least, expect)
		}
	}
	return least
}

// remove takes a dead server out of the gossip pool and the Raft configuration.
func (d *Deps) remove(ctx context.Context, s *ServerHealth) {
	if err := d.Removals.Check(ctx, s.ID); err != nil {
		d.Logger.Warn("cannot remove a dead server", "server", s.Name, "id", s.ID, "error", err)
		return
	}
	d.Logger.Info("removing a dead server", "server", s.Name, "id", s.ID)
	if s.Name != "" && s.Status == gossip.Failed {
		if err := d.Pool.ForceLeave(ctx, s.Name, false); err != nil {
			d.Logger.Warn("cannot force a dead server to leave", "server", s.Name, "error", err)
		}
	}
	if err := d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Removals.Remove(ctx, s.ID) }); err != nil {
		d.Logger.Warn("cannot remove a dead server", "server", s.Name, "id", s.ID, "error", err)
	}
}
