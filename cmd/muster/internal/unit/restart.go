package unit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// These files are in the unit's runtime directory, which survives a crash of the agent.
const (
	// quickRestartFile is a marker file. While it exists, the unit restarts a failed agent
	// immediately, and keeps the agent's sockets open during the restart. The unit's ExecStopPost
	// command deletes the file.
	//
	// Without the file, the unit closes the sockets and pauses. That default also covers a missing
	// binary.
	quickRestartFile = "restart-at-once"
	// shortRunsFile has one byte for each consecutive run that has neither lasted for stableTime nor stopped cleanly.
	shortRunsFile = "short-runs"
)

// AllowQuickRestart tells the systemd unit that the agent has started, so that the unit restarts it
// immediately after a crash. If the agent is in a crash loop, the unit is told only after the agent
// has run for stableTime. Outside a unit, AllowQuickRestart does nothing.
//
// The caller must call stopped when the agent is asked to stop, so that this run is not counted as
// a crash.
func AllowQuickRestart() (stopped func(), err error) {
	dir := runtimeDir()
	if dir == "" {
		return func() {}, nil
	}
	runs := filepath.Join(dir, shortRunsFile)
	allow := func() error { return os.WriteFile(filepath.Join(dir, quickRestartFile), nil, 0o600) }
	earlier, err := os.ReadFile(runs)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil && len(earlier) < maxQuickRestarts {
		if err = os.WriteFile(runs, append(earlier, '.'), 0o600); err == nil {
			err = allow()
		}
	}
	// Ignore errors here. At worst, the unit pauses before the next restart.
	endLoop := sync.OnceFunc(func() { _, _ = os.Remove(runs), allow() })
	stable := time.AfterFunc(stableTime, endLoop)
	return func() { stable.Stop(); endLoop() }, err
}
