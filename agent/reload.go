package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/agent/process/systemd"
)

// reloader applies a new configuration to the components of a running agent.
type reloader struct {
	started *config.Config
	running config.Running

	// fallible holds the reload steps that can reject a configuration. A step that fails must leave
	// its component unchanged.
	fallible []func(*config.Config) error
	// applyRest applies the settings that cannot be rejected. It runs after all fallible steps have
	// succeeded.
	applyRest func(next *config.Config)
	// watch is called before a reload. The function that it returns is called afterwards, and lists
	// the changes that a comparison of the two configurations would miss, such as new certificate
	// files.
	watch func(old, next *config.Config) func() []config.Change
	// certificates holds the digests of the certificate files as of the previous reload. Reloads
	// compare with these digests and not with the current ones, because the agent may have picked
	// up new files by itself just before the reload.
	certificates map[certs.Source][sha256.Size]byte

	load       func() (*config.Config, error) // reads the configuration again
	supervisor *systemd.Manager
	level      *slog.LevelVar
	logger     *slog.Logger
	reloading  sync.Mutex // held while a configuration is read and applied
}

// InitialSecrets implements leader.Settings.
func (r *reloader) InitialSecrets() (management, join string, agents map[string]string) {
	c := &r.running.Load().ACL
	return c.InitialManagement, c.InitialJoin, c.InitialAgents
}

// errWaiting is returned for a reload while the server waits to begin a recovery, because most of
// its components do not exist yet.
var errWaiting = errors.New("this server has not begun its recovery; restart it to change its configuration")

// reread implements [Agent.Reread].
func (r *reloader) reread() (report config.Report, err error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	done := r.supervisor.Reloading()
	defer func() { done(err) }()
	if r.watch == nil {
		return config.Report{}, errWaiting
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

// reload implements [Agent.Reload].
func (r *reloader) reload(c *config.Config) (config.Report, error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	if r.watch == nil {
		return config.Report{}, errWaiting
	}
	return r.applyLocked(c)
}

// applyLocked applies a configuration, and logs and returns the changes. The caller must hold
// r.reloading.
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
	// Change the log level last, so that the messages above are still filtered by the old level.
	r.level.Set(c.LogLevel)
	return report, nil
}

// applyOrRollBack calls each function in parts with the configuration next. If one of them fails,
// it calls the earlier ones again with old, and returns the error.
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
