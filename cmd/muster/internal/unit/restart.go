package unit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Files in the runtime directory, which outlives a crash.
const (
	// quickRestartFile makes the unit restart a failed agent at once, and hold its sockets meanwhile.
	// The unit's ExecStopPost command deletes it.
	quickRestartFile = "restart-at-once"
	// shortRunsFile has one byte for each consecutive run that has neither lasted for stableTime nor stopped cleanly.
	shortRunsFile = "short-runs"
)

// AllowQuickRestart tells the unit that the agent has started, so that a crash is repaired at once. In a crash
// loop, it does so only after the agent has run for a while. Call stopped when the agent is told to stop,
// because that run does not count as a crash. Outside a unit it does nothing.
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
	// A failure here costs only the quick restart.
	endLoop := sync.OnceFunc(func() { _, _ = os.Remove(runs), allow() })
	stable := time.AfterFunc(stableTime, endLoop)
	return func() { stable.Stop(); endLoop() }, err
}
