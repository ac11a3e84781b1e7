package consensus

import "time"

// notifyReplayed calls Config.Replayed after the state machine has applied the entry at index last,
// which was the end of the log at startup.
func (n *Node) notifyReplayed(last uint64) {
	look := time.NewTicker(replayPollInterval)
	defer look.Stop()
	// Wait for one more tick after the last stored entry is applied, so that the requests that were
	// waiting for the startup run before the callback.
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
