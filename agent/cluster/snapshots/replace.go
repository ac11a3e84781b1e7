package snapshots

import (
	"bufio"
	"bytes"
	"context"
	"runtime/debug"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// replace replaces the state of all servers with view. It appends the state to the Raft log in
// parts, followed by one entry that switches to the new state. The restore therefore takes effect
// on all servers or on none. restore comes from [Manager.plan].
func (a *Manager) replace(ctx context.Context, meta state.SnapshotFileMeta, view *state.View, restore *state.Restore) error {
	select {
	case a.restoring <- struct{}{}:
		defer func() { <-a.restoring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	restore.Upload, restore.Etcd, restore.ZooKeeper = newUploadID(), a.ServesEtcd, a.ServesZooKeeper
	restore.RecordLineage = a.Replica.Machine.View().Protocol() >= state.LineageVersion
	restore.ShortNumbers = hasShortNumbers(meta, view, a.Replica.Machine.View())
	restore.NamedPorts = view.HasNamedPorts()
	parts := bufio.NewWriterSize(partWriter{ctx, a.Replica, restore}, partBytes)
	err := state.WriteUpload(parts, view)
	if err == nil {
		err = parts.Flush()
	}
	switch {
	case mvcc.CodeOf(err) == mvcc.Timeout:
		return &mvcc.Error{Code: mvcc.NotReady, Text: "the restore had no effect, because the servers did not confirm the upload"}
	case err != nil:
		return err
	}
	if meta.Size >= largeStateBytes {
		debug.FreeOSMemory() // the state machine loads a second copy, so free view first
	}
	err = a.Replica.ApplyOwn(ctx, mvcc.WriteOptions{}, restore)
	// Loading a large state can take longer than the write timeout, so check whether the restore
	// has succeeded anyway.
	if mvcc.CodeOf(err) == mvcc.Timeout && a.Replica.Node.WaitCommitted(ctx) == nil && a.Replica.Machine.View().Restored(restore.Upload) {
		err = nil
	}
	a.announce()
	return err
}

// hasShortNumbers reports whether the restore of a snapshot into the state current may continue
// with short numbers; see [state.Restore.ShortNumbers].
//
// If the snapshot is from an earlier release, that release may have restored it elsewhere, and given
// long numbers to the clients that now use this cluster. A cluster that restores its own snapshot
// is not such a replacement, so its own numbers show what its clients have seen.
func hasShortNumbers(meta state.SnapshotFileMeta, snapshot, current *state.View) bool {
	return (meta.ShortNumbers || current.Owns(snapshot)) && snapshot.HasShortNumbers() && current.HasShortNumbers()
}

// partWriter appends each write to the Raft log as one part of a restore, and counts the parts in
// restore.Parts.
type partWriter struct {
	ctx     context.Context
	replica *replica.Store
	restore *state.Restore
}

func (w partWriter) Write(data []byte) (int, error) {
	part := &state.RestorePart{Upload: w.restore.Upload, Number: uint32(w.restore.Parts), Data: bytes.Clone(data)}
	if err := w.replica.ApplyOwn(w.ctx, mvcc.WriteOptions{}, part); err != nil {
		return 0, err
	}
	w.restore.Parts++
	return len(data), nil
}

// announce tells all agents to sync their registrations, because a restore may have removed some
// from the catalog. It is also called after a restore has returned an error, because that restore
// may still take effect.
func (a *Manager) announce() {
	if err := a.Cluster.AnnounceReplaced(); err != nil {
		a.Logger.Warn("cannot notify agents of the snapshot restore; their newer registrations return with the next anti-entropy sync", "error", err)
	}
}

// DiscardAbandoned is a leader task. It deletes the parts of a snapshot that an interrupted restore
// has left in the replicated state.
func (a *Manager) DiscardAbandoned(ctx context.Context) {
	for range loop.NowAndTicks(ctx, abandonedInterval) {
		select {
		case a.restoring <- struct{}{}:
			upload := a.Replica.Machine.View().Upload()
			<-a.restoring
			if upload == "" {
				break
			}
			if err := a.Replica.ApplyOwn(ctx, mvcc.WriteOptions{}, &state.AbortRestore{Upload: upload}); err != nil && ctx.Err() == nil {
				a.Logger.Warn("cannot discard an interrupted restore, will retry", "error", err)
			}
		default:
		}
	}
}
