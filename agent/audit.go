package agent

import (
	"fmt"

	"github.com/muster-sd/muster/agent/audit"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/logging"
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
	config := audit.Config{File: file, ExcludeRoutine: c.AuditExcludeRoutine, Logger: p.part("audit")}
	if s.Access() != nil {
		config.Accessor = s.Access().Accessor
	}
	p.audit = audit.New(config)
	p.undo.push("audit log", p.audit.Close)
	return nil
}
