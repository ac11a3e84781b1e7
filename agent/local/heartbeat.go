package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// heartbeatFile is the name of an empty file in the data directory. The agent updates its
// modification time while checks are running, so the next start can tell how long the agent was
// down.
const heartbeatFile = "checks-running"

// wasDown reports whether the agent had been down for more than [maxDowntime] at the time started,
// according to the heartbeat file. It also returns true if the clock was set back by that much.
//
// It returns false if there is no heartbeat file. An upgrade from a release without that file
// therefore takes no instance out of discovery.
func (s *store) wasDown(started time.Time) bool {
	if s.folder == "" {
		return false
	}
	info, err := os.Stat(filepath.Join(s.folder, heartbeatFile))
	return err == nil && started.Sub(info.ModTime()).Abs() > maxDowntime
}

// runHeartbeat updates the heartbeat file every heartbeatInterval until ctx is done, and once more
// at the end.
func (s *store) runHeartbeat(ctx context.Context) {
	if s.folder == "" {
		return
	}
	for ctx.Err() == nil {
		s.beat()
		backoff.Sleep(ctx, heartbeatInterval)
	}
	s.beat()
}

// beat sets the modification time of the heartbeat file to now. That works on a full disk, and does
// not wait for an fsync.
func (s *store) beat() {
	path := filepath.Join(s.folder, heartbeatFile)
	err := os.Chtimes(path, time.Time{}, time.Now())
	// Create the file if it is missing. Replace it if another user owns it, because only a file's
	// owner may set its times.
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		err = errors.Join(s.writeQuick(path, nil), os.Chtimes(path, time.Time{}, time.Now()))
	}
	if err != nil {
		s.logger.Debug("cannot record that the checks are running", "error", err)
	}
}
