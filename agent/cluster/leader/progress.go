package leader

import "fmt"

// progress records how far one server had replicated and applied the log in one Autopilot round.
type progress struct {
	// acknowledged is the last log index that the server has acknowledged, and offered is the last
	// index that the leader's log had at that time. applied and committed are the server's own
	// applied and commit indexes.
	acknowledged, offered uint64
	applied, committed    uint64
	trouble               string
}

// stalledAt reports whether entries were waiting to be committed in the round of p, and none of
// them has been committed since. p must be the leader's progress, and commit its current commit
// index.
func (p progress) stalledAt(commit uint64) bool { return commit == p.committed && commit < p.offered }

// findStuck returns, by server ID, the reason why each server is stuck or has diverged, or "" if it
// is not. It logs a server that becomes stuck. A server is stuck if entries were waiting in the
// previous round, and it has acknowledged or applied none since. The length of a server's log would
// prove nothing, because that log may conflict with the leader's.
func (d *Deps) findStuck(stats map[string]ServerStats) map[string]string {
	followers := d.Raft.FollowerProgress()
	offered, stuck, round := stats[d.Self.Load().ID].LastIndex, map[string]string{}, map[string]progress{}
	for id, s := range stats {
		now, before := progress{acknowledged: offered, offered: offered, applied: s.Applied, committed: s.Commit, trouble: s.Trouble}, d.progress[id]
		if follower, ok := followers[id]; ok {
			now.acknowledged = follower.Match
		}
		switch {
		case now.trouble != "":
		case d.Autopilot.disputed.Load():
			now.trouble = "the servers have different states"
		case now.acknowledged == before.acknowledged && now.acknowledged < before.offered:
			now.trouble = fmt.Sprintf("it has acknowledged no entry after %d", now.acknowledged)
		case now.applied == before.applied && now.applied < before.committed && now.applied > 0:
			now.trouble = fmt.Sprintf("it has applied no entry after %d", now.applied)
		}
		if now.trouble != "" && before.trouble == "" {
			d.Logger.Warn("a server is unhealthy", "id", id, "reason", now.trouble)
		}
		round[id], stuck[id] = now, now.trouble
	}
	d.progress = round
	return stuck
}
