package recovery

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/files"
)

// upgraded records that the server's data was written by a release that continues with short
// numbers after a recovery. Other data needs long numbers, because an older release may already
// have recovered a copy of it, and given long numbers to clients.
//
// The replicated state cannot hold this fact, or the cluster could not return to the older release.
type upgraded struct {
	// Term is the last Raft term in which all live servers supported short numbers. A rollback
	// restarts the leader, so the log then ends in a later term, and the record is void.
	Term uint64
}

// RecordUpgraded records that all live servers support short numbers in the given Raft term.
func (d Dir) RecordUpgraded(term uint64) error { return d.write(upgradedFile, upgraded{term}) }

// DiscardVoidUpgrade removes the record of [Dir.RecordUpgraded] if the log ends in a later term. A
// server calls it before it begins a recovery, because the recovery starts new terms.
func (d Dir) DiscardVoidUpgrade(lastTerm uint64) error {
	var record upgraded
	if err := d.read(upgradedFile, &record); errors.Is(err, fs.ErrNotExist) || (err == nil && record.Term >= lastTerm) {
		return nil
	}
	if err := os.Remove(d.path(upgradedFile)); err != nil {
		return err
	}
	return files.SyncFolder(string(d))
}

// Upgraded reports whether the recovery that has begun may continue with short numbers.
func (d Dir) Upgraded() bool { return d.read(upgradedFile, new(upgraded)) == nil }

// recordUpgrade calls [Dir.RecordUpgraded] once for each term that has a leader.
func (m *Monitor) recordUpgrade(ctx context.Context) {
	var recorded uint64
	for m.UpgradedTerm != nil && backoff.Sleep(ctx, tick) {
		term := m.UpgradedTerm()
		if term <= recorded || !m.HasLeader() {
			continue
		}
		// After an error, the next tick tries again. Without the record, a recovery is still safe.
		if err := m.Dir.RecordUpgraded(term); err == nil {
			recorded = term
		}
	}
}
