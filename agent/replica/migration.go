package replica

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/migration"
)

// stepMigration appends a step of a migration from Consul to the log. Before the first step, it
// raises this cluster's index above Consul's. The index is raised first, so that a failure in
// between cannot leave a migration that has begun with the low index.
func (s *Store) stepMigration(ctx context.Context, c *migration.Step, r request) (state.Result, error) {
	if c.Action == migration.Begin {
		if _, err := s.proposeCommand(ctx, &state.RaiseIndex{Floor: c.Index + migration.IndexGap}, request{}); err != nil {
			return state.Result{}, err
		}
	}
	return s.proposeCommand(ctx, c, r)
}

func (s *Store) migrationHeartbeat(_ context.Context, c *migration.Heartbeat, _ request) (state.Result, error) {
	if c.Record {
		s.idlePass.Store(s.Clock.Now().UnixMilli())
	}
	status := s.migrationStatus()
	return state.ResultWith(&status), nil
}

func (s *Store) migrationStatus() migration.Status {
	status := s.Machine.View().Migration.Status()
	if status.Phase == migration.Copying {
		status.LastPass = max(status.LastPass, s.idlePass.Load())
	}
	return status
}

// MigrationLag returns the time since the migration in progress last completed a pass of copying
// data from Consul. It returns zero if there has been no such pass, or if this server is not the
// leader.
func (s *Store) MigrationLag() time.Duration {
	status := s.migrationStatus()
	if status.Phase != migration.Copying || status.LastPass == 0 || !s.Node.Leading() {
		return 0
	}
	return s.Clock.Now().Sub(time.UnixMilli(status.LastPass))
}
