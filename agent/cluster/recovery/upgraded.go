package recovery

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// SetUpgraded records whether a recovery from this server's data may continue with short indexes,
// which have at most 14 digits. That is safe only if the data was written by a release that does
// the same. An older release may already have recovered a copy of its data, and given longer
// indexes to clients, which the new indexes must exceed.
func (d Dir) SetUpgraded(upgraded bool) error {
	if upgraded || d == "" {
		return d.write(upgradedFile, struct{ Term uint64 }{math.MaxUint64})
	}
	if err := os.Remove(d.path(upgradedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncFolder(string(d))
}

// Upgraded reports what [Dir.SetUpgraded] has recorded. It ignores the Raft term in the file, which
// only release 0.15 has used.
func (d Dir) Upgraded() bool { return d.read(upgradedFile, new(struct{})) == nil }

// recordUpgrade calls [Dir.SetUpgraded] once the server has a leader, and no recovery has yet to read
// the record. After an error, it tries again at the next tick.
func (m *Monitor) recordUpgrade(ctx context.Context) {
	for done := m.Dir.Upgraded(); !done && backoff.Sleep(ctx, tick); {
		done = !m.Machine.View().Recovered() && m.hasLeader() && m.Dir.SetUpgraded(true) == nil
	}
}
