package archive

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime/debug"
	"time"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// replace makes a view the state of all servers. It passes through the Raft log in parts, and one
// last entry replaces the state, so the restore takes effect everywhere or nowhere.
func (a *Archiver) replace(ctx context.Context, meta state.ArchiveMeta, view *state.View, keep bool) error {
	select {
	case a.restoring <- struct{}{}:
		defer func() { <-a.restoring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	restore := &state.Restore{Upload: newUploadID(), Etcd: a.ServesEtcd, ZooKeeper: a.ServesZooKeeper, KeepRegistrations: keep}
	restore.RecordLineage = a.Replica.Machine.View().Protocol() >= state.LineageVersion
	restore.KeepJoining = keep && a.supported(state.LineageVersion)
	parts := bufio.NewWriterSize(partWriter{ctx, a.Replica, restore}, partBytes)
	err := state.WriteUpload(parts, view)
	if err == nil {
		err = parts.Flush()
	}
	switch {
	case mvcc.CodeOf(err) == mvcc.NotUpgraded:
		return a.replaceOutsideLog(ctx, meta, view)
	case mvcc.CodeOf(err) == mvcc.Timeout:
		return &mvcc.Error{Code: mvcc.NotReady, Text: "the restore had no effect, because the servers did not confirm the upload"}
	case err != nil:
		return err
	}
	if meta.Size >= largeStateBytes {
		debug.FreeOSMemory() // the state machine loads the state again, in the memory that view occupied
	}
	err = a.Replica.ApplyOwn(ctx, mvcc.WriteOptions{}, restore)
	// Loading a large state can exceed the write timeout.
	if mvcc.CodeOf(err) == mvcc.Timeout && a.Replica.Node.WaitCommitted(ctx) == nil && a.Replica.Machine.View().Restored(restore.Upload) {
		err = nil
	}
	a.announce()
	return err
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

// announce makes all agents sync their registrations. A restore that failed may still take effect.
func (a *Archiver) announce() {
	if err := a.Replaced(); err != nil {
		a.Logger.Warn("cannot notify agents of the snapshot restore; their newer registrations return with the next anti-entropy sync", "error", err)
	}
}

// DiscardAbandoned is a leader task that frees the parts of interrupted restores.
func (a *Archiver) DiscardAbandoned(ctx context.Context) {
	tick := time.NewTicker(abandonedInterval)
	defer tick.Stop()
	for {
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
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// replaceOutsideLog installs a view as a Raft snapshot, which servers of earlier releases accept.
// A leader that is deposed meanwhile cannot rejoin with its data.
func (a *Archiver) replaceOutsideLog(ctx context.Context, meta state.ArchiveMeta, view *state.View) error {
	a.Logger.Warn("restoring a snapshot outside the Raft log, because some server runs an earlier release; " +
		"if leadership changes meanwhile, this server must rejoin with an empty raft directory, once the other servers have a leader without it")
	raw, err := a.TempFile()
	if err != nil {
		return err
	}
	snapshot := spooled{raw}
	defer snapshot.drop()
	last := max(meta.Index, a.Replica.Node.Stats().LastLogIndex) + restoreRoom*uint64(1+meta.Size/restoreRoomBytes)
	index := state.NextNumber(last, a.Replica.Now().UnixMilli())
	if err := state.WriteSnapshot(snapshot, view.Replacing(a.Replica.Machine.View(), index)); err != nil {
		return fmt.Errorf("cannot write the restored state to a temporary file: %w", err)
	}
	size, err := snapshot.Seek(0, io.SeekCurrent)
	if err == nil {
		_, err = snapshot.Seek(0, io.SeekStart)
	}
	if err != nil {
		return err
	}
	debug.FreeOSMemory() // Raft loads the state again, in the memory that view occupied
	err = a.Replica.Node.RestoreSnapshot(ctx, index, meta.Term, snapshot, size)
	a.announce()
	return replica.Error(err)
}
