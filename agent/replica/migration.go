package replica

import (
	"bytes"
	"context"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// stepMigration appends a step of a migration from Consul to the log. Before the first step, it
// raises this cluster's index above Consul's. The index is raised first, so that a failure in
// between cannot leave a migration that has begun with the low index.
func (s *Store) stepMigration(ctx context.Context, c *migration.Step, origin mvcc.Origin) (state.Result, error) {
	if c.Action == migration.Begin {
		// Ignore the caller's cancellation. raiseIndex may pause all writes, and they must stay
		// paused until Raft has finished.
		if err := s.raiseIndex(attempt.With(context.WithoutCancel(ctx), nil), c.Index+migration.IndexGap); err != nil {
			return state.Result{}, err
		}
	}
	return s.proposeCommand(ctx, c, origin)
}

// raiseIndex makes all later responses have an index of at least floor.
func (s *Store) raiseIndex(ctx context.Context, floor uint64) error {
	if _, err := s.proposeCommand(ctx, &state.RaiseIndex{Floor: floor}, mvcc.Origin{}); mvcc.CodeOf(err) != mvcc.NotUpgraded {
		return err
	}
	// Some server is too old for the RaiseIndex command. Such servers can skip indexes only in a
	// snapshot restore, so restore a snapshot of the current state at the higher index.
	return s.Node.WhilePaused(ctx, func() error {
		view, raft := s.Machine.View(), s.Node.Stats()
		floor = max(floor, raft.LastLogIndex)
		var snapshot bytes.Buffer
		if err := state.WriteSnapshot(&snapshot, view.Rehome(view.Cluster(), floor)); err != nil {
			return err
		}
		if s.Node.Stats().Term != raft.Term { // another leader may have accepted writes
			return consensus.ErrNotLeader
		}
		return s.Node.RestoreSnapshot(ctx, floor, raft.Term, &snapshot, int64(snapshot.Len()))
	})
}

func (s *Store) migrationHeartbeat(_ context.Context, c *migration.Heartbeat, _ mvcc.Origin) (state.Result, error) {
	if c.Record {
		s.idlePass.Store(s.Now().UnixMilli())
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
	return s.Now().Sub(time.UnixMilli(status.LastPass))
}
