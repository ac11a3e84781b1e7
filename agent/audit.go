package agent

import (
	"fmt"

	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/internal/audit"
)

// openAudit opens the audit log, if one is configured.
func (p *process) openAudit(s *store.Store) error {
	c := p.config
	if c.AuditFile == "" {
		return nil
	}
	file, err := logging.OpenPrivate(logging.FileConfig{
		Path: c.AuditFile, MaxBytes: c.LogRotateBytes, MaxAge: c.LogRotateDuration, MaxFiles: c.LogRotateMaxFiles,
	})
	if err != nil {
		return fmt.Errorf("cannot open the audit log (see audit_file): %w", err)
	}
	config := audit.Config{File: file, Agent: c.NodeName, ReadPrefixes: c.AuditReadPrefixes, ExcludeRoutine: c.AuditExcludeRoutine, Logger: p.componentLogger("audit")}
	if s.Access() != nil {
		config.Tokens = s.Access()
	}
	p.audit = audit.New(config)
	p.cleanups.push("audit log", func() error {
		// Log the error instead of returning it. A returned error would make the exit status
		// nonzero, and systemd would then restart an agent that has left the cluster on purpose.
		if err := p.audit.Close(); err != nil {
			config.Logger.Error("cannot close the audit log; records may be lost", "error", err)
		}
		return nil
	})
	return nil
}
