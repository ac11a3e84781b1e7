package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/logging"
	"github.com/muster-sd/muster/agent/systemd"
)

// reloader gives a new configuration to the parts of an agent that runs.
type reloader struct {
	started *config.Config
	running atomic.Pointer[config.Config] // the newest one that was taken over

	// fallible are the parts that may refuse a configuration. Each leaves everything as it
	// was when it fails.
	fallible []func(*config.Config) error
	// applyRest lets the parts that cannot refuse have their settings.
	applyRest func(next *config.Config)
	// watch is called before a reload. Its result lists the changes that the configurations do not show.
	watch func(old, next *config.Config) func() []config.Change
	// certificates are those of the previous reload. The agent may have read new files by itself a moment before the next.
	certificates map[certs.Source][sha256.Size]byte

	load       func() (*config.Config, error) // reads the configuration anew; may be nil
	supervisor *systemd.Manager
	level      *slog.LevelVar // may be nil
	logger     *slog.Logger
	reloading  sync.Mutex // held from reading a configuration until it is taken over
}

// errWaiting is the error of a reload before the agent has all its parts.
var errWaiting = errors.New("this server has not begun its recovery; restart it to change its configuration")

// reread does what [Agent.Reread] promises.
func (r *reloader) reread() (report config.Report, err error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	done := r.supervisor.Reloading()
	defer func() { done(err) }()
	if r.watch == nil {
		return config.Report{}, errWaiting
	}
	if r.load == nil {
		return config.Report{}, errors.New("this agent does not support reloading its configuration")
	}
	c, err := r.load()
	if err != nil {
		return config.Report{}, err
	}
	for _, warning := range c.Warnings {
		r.logger.Warn(warning)
	}
	return r.applyLocked(c)
}

// reload does what [Agent.Reload] promises.
func (r *reloader) reload(c *config.Config) (config.Report, error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	if r.watch == nil {
		return config.Report{}, errWaiting
	}
	return r.applyLocked(c)
}

// applyLocked is reload for who holds the lock.
func (r *reloader) applyLocked(c *config.Config) (config.Report, error) {
	old := r.running.Load()
	effects := r.watch(old, c)
	if err := applyOrRollBack(r.fallible, old, c); err != nil {
		return config.Report{}, err
	}
	r.applyRest(c)
	r.running.Store(c)
	report := config.Compare(r.started, old, c)
	report.Applied = append(report.Applied, effects()...)
	log := r.logger.With(logging.ComponentKey, "reload")
	for _, change := range report.Applied {
		log.Info(PhraseReloaded, "key", change.Key, "change", change.Text,
			"detail", "applied a changed setting")
	}
	for _, change := range report.Restart {
		log.Warn(PhraseNeedsRestart, "key", change.Key, "change", change.Text,
			"detail", "the changed setting takes effect after a restart")
	}
	// Last, so that the lines above are written as the level was.
	if r.level != nil {
		r.level.Set(c.LogLevel)
	}
	return report, nil
}

// applyOrRollBack gives a configuration to one part after the other. If one refuses, those
// before it are given the old one again.
func applyOrRollBack(parts []func(*config.Config) error, old, next *config.Config) error {
	for i, part := range parts {
		err := part(next)
		if err == nil {
			continue
		}
		for _, before := range parts[:i] {
			if undo := before(old); undo != nil {
				err = errors.Join(err, fmt.Errorf("cannot roll back to the previous configuration: %w", undo))
			}
		}
		return err
	}
	return nil
}
