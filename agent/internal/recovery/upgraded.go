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

// upgraded records that a recovery from this server's data may continue with short indexes, which
// have at most 14 digits. That is safe only if the data was written by a release that does the
// same. An older release may already have recovered a copy of its data, and given longer indexes to
// clients, which the new indexes must exceed.
//
// This fact is kept in a file. If the replicated state held it, the cluster could not be rolled
// back to the older release.
type upgraded struct {
	// Term is the last Raft term in which all servers supported short indexes. If this server is
	// rolled back, the older release does not update the record. The log then soon ends in a later
	// term, which makes the record invalid.
	Term uint64
}

// RecordUpgraded records that all servers support short indexes (see [upgraded]) in the given Raft
// term.
func (d Dir) RecordUpgraded(term uint64) error { return d.write(upgradedFile, upgraded{term}) }

// DiscardVoidUpgrade removes the record of [Dir.RecordUpgraded] if the log ends in a later term,
// which means that an older release may have run since. A server calls it before it begins a
// recovery, because the recovery starts new terms.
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

// Upgraded reports whether the recovery that has begun may continue with short indexes; see
// [upgraded].
func (d Dir) Upgraded() bool { return d.read(upgradedFile, new(upgraded)) == nil }

// recordUpgrade keeps the record of [Dir.RecordUpgraded] up to date while the server has a leader.
// After an error, it tries again at the next tick.
func (m *Monitor) recordUpgrade(ctx context.Context) {
	recorded := uint64(math.MaxUint64) // matches no term, so that a record from an earlier process is replaced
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
