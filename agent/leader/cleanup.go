package leader

import (
	"context"
	"slices"
	"strconv"

	"github.com/muster-sd/muster/agent/gossip"
)

// minVoters is the smallest configuration that tolerates a failure.
const minVoters = 3

// cleanUp removes dead servers from the Raft configuration: non-voters at once, and voters only while
// enough others remain. A voter that merely restarts would otherwise return without its vote, and
// the restart of the next one would lose quorum. Servers that left are removed by reconcileServers.
func (d *Deps) cleanUp(ctx context.Context, report *Report, inDispute func() bool) {
	voters := d.countVoters() // the report precedes this round's promotions
	var dead []ServerHealth
	for _, s := range report.Servers {
		gone := (s.Status == gossip.None && (d.Autopilot.hasMet(s.ID) || d.pastOrphanGrace())) || s.Status == gossip.Left
		switch {
		case s.Leader || s.Answered || (!gone && s.Status != gossip.Failed):
		case !s.Voter:
			d.remove(ctx, &s)
		case gone: // it is less likely to return than a failed member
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

func (d *Deps) countVoters() (voters int) {
	for _, s := range d.Raft.Servers() {
		if s.Voter {
			voters++
		}
	}
	return voters
}

// leastVoters returns the number of voters that the cleanup must leave. It includes the largest
// bootstrap_expect of the running servers, because one that was added later need not have the setting.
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
	d.Logger.Info("removing a dead server", "server", s.Name, "id", s.ID)
	if s.Name != "" && s.Status == gossip.Failed {
		if err := d.ForceLeave(ctx, s.Name); err != nil {
			d.Logger.Warn("cannot force a dead server to leave", "server", s.Name, "error", err)
		}
	}
	if err := d.withChangeLimit(ctx, func(ctx context.Context) error { return d.Raft.RemoveServer(ctx, s.ID) }); err != nil {
		d.Logger.Warn("cannot remove a dead server", "server", s.Name, "id", s.ID, "error", err)
	}
}
