package recovery

import (
	"context"
	"errors"
	"io/fs"
	"math"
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
	// Term is the last Raft term in which all servers supported short numbers. If this server is
	// rolled back, its release does not update the record. The log then soon ends in a later term,
	// which makes the record void.
	Term uint64
}

// RecordUpgraded records that all servers support short numbers in the given Raft term.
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

// recordUpgrade keeps the record of [Dir.RecordUpgraded] up to date while the server has a leader.
// After an error, it tries again at the next tick.
func (m *Monitor) recordUpgrade(ctx context.Context) {
	recorded := uint64(math.MaxUint64) // no term, because an earlier process may have left a record
	for m.UpgradedTerm != nil && backoff.Sleep(ctx, tick) {
		term, known := m.UpgradedTerm()
		if !known || term == recorded || !m.HasLeader() {
			continue
		}
		var err error
		if term == 0 {
			err = m.Dir.DiscardVoidUpgrade(math.MaxUint64)
		} else {
			err = m.Dir.RecordUpgraded(term)
		}
		if err == nil {
			recorded = term
		}
	}
}
