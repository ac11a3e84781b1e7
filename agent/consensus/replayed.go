package consensus

import "time"

// notifyReplayed calls Config.Replayed when the state machine has come to the entry that was
// the last one at the start.
func (n *Node) notifyReplayed(last uint64) {
	if n.cfg.Replayed == nil {
		return
	}
	look := time.NewTicker(replayPollInterval)
	defer look.Stop()
	// Once more than it takes: who waited for the start comes first.
	for done := false; ; {
		select {
		case <-look.C:
		case <-n.stopping:
			return
		}
		if done {
			n.cfg.Replayed()
			return
		}
		done = n.hasApplied(last)
	}
}
