package leader

import "fmt"

// progress is how far a server had come in one Autopilot round.
type progress struct {
	// acknowledged of the leader's offered entries were stored, and applied of the committed ones.
	acknowledged, offered uint64
	applied, committed    uint64
	trouble               string
}

// findStuck returns why servers are stuck or diverged, by their IDs, and logs each new reason. The
// length of a server's log does not show that, because the log may conflict with the leader's.
func (d *Deps) findStuck(stats map[string]ServerStats) map[string]string {
	var acknowledged map[string]uint64
	if d.Acknowledged != nil {
		acknowledged = d.Acknowledged()
	}
	offered, stuck, round := stats[d.Self().ID].LastIndex, map[string]string{}, map[string]progress{}
	for id, s := range stats {
		now, before := progress{acknowledged: offered, offered: offered, applied: s.Applied, committed: s.Commit, trouble: s.Trouble}, d.progress[id]
		if index, ok := acknowledged[id]; ok {
			now.acknowledged = index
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
