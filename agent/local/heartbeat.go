package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// heartbeatFile is an empty file in the data directory. Its modification time is when the checks were last known to run.
const heartbeatFile = "checks-running"

// wasDown reports whether no agent had run the checks for [maxDowntime] when this process started. It is false without
// a heartbeat, so that an upgrade drops no instance, and true if the clock was set back by that much.
func (s *store) wasDown(started time.Time) bool {
	if s.folder == "" {
		return false
	}
	info, err := os.Stat(filepath.Join(s.folder, heartbeatFile))
	return err == nil && started.Sub(info.ModTime()).Abs() > maxDowntime
}

// runHeartbeat updates the heartbeat until ctx is done.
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

// beat updates the heartbeat. That needs no free space, and does not wait for the disk.
func (s *store) beat() {
	path := filepath.Join(s.folder, heartbeatFile)
	err := os.Chtimes(path, time.Time{}, time.Now())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // only a file's owner may set its times
		err = errors.Join(writeQuick(path, nil), os.Chtimes(path, time.Time{}, time.Now()))
	}
	if err != nil {
		s.logger.Debug("cannot record that the checks are running", "error", err)
	}
}
