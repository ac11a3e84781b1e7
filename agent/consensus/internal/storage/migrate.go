package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// keyLog is the key in raft.db that names the log's directory. If the key is absent, the log is in
// raft.db itself (disk format 1), and an existing log directory is an incomplete copy.
var keyLog = []byte("Log")

// isMigrated reports whether the log is in its own directory.
func isMigrated(stable raft.StableStore) (bool, error) {
	where, err := stable.Get(keyLog)
	if isNotFound(err) {
		return false, nil
	}
	if err == nil && string(where) != walDirName {
		err = fmt.Errorf("the log is in %q, which this version does not support", where)
	}
	return true, err
}

// walDir returns the log directory.
func (opts Options) walDir() walDir {
	return walDir{fs: vfs.OrOS(opts.FS), dir: filepath.Join(opts.Dir, walDirName), size: segmentBytes, before: opts.BeforeChange}
}

// legacyLog is a log of disk format 1, which is stored inside raft.db. That file must have been
// validated, and must be locked.
type legacyLog struct {
	dir      string
	pageSize int
	size     int64 // the size of raft.db, in bytes
	entries  int
}

// migrateLog copies the log from raft.db to its own directory, records the migration,
// and rewrites raft.db without the log. A crash before the record restarts the
// migration; a crash after it repeats only the last step. migrateLog returns the stable
// store to use from then on.
func migrateLog(opts Options, stable *raftboltdb.BoltStore, old *legacyLog) (*raftboltdb.BoltStore, error) {
	migrated, err := isMigrated(stable)
	if err != nil {
		return stable, damaged(filepath.Join(opts.Dir, stableFile), opts.Dir, err)
	}
	if !migrated {
		if err := old.copyOut(opts); err != nil {
			return stable, err
		}
		if err := opts.DataDir.Outdate(); err != nil {
			return stable, err
		}
		if err := opts.walDir().beforeChange("record migration"); err != nil {
			return stable, err
		}
		if err := stable.Set(keyLog, []byte(walDirName)); err != nil {
			return stable, fmt.Errorf("cannot record the Raft log migration: %w", err)
		}
	}
	if old.entries == 0 && old.size <= maxStableBytes {
		return stable, nil
	}
	if err := opts.walDir().beforeChange("remove legacy log"); err != nil {
		return stable, err
	}
	return rewriteStable(opts.Dir, stable)
}

// copyOut creates the log directory and copies all entries into it.
func (o *legacyLog) copyOut(opts Options) error {
	directory := opts.walDir()
	scanned, err := o.scan(opts.Machine.CheckEntry)
	if err != nil {
		return err
	}
	if err := o.checkLeftover(directory, scanned.last); err != nil {
		return err
	}
	if o.entries > 0 {
		opts.Logger.Info("migrating the Raft log to segment files", "entries", o.entries, "path", directory.dir)
	}
	if err := directory.beforeChange("create directory"); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(directory.dir), os.Mkdir(directory.dir, 0o700), atomicfile.SyncFolder(o.dir)); err != nil {
		return fmt.Errorf("cannot create the Raft log directory: %w", err)
	}
	log, err := openWAL(directory, opts.Logger)
	if err != nil {
		return fmt.Errorf("cannot create the Raft log: %w", err)
	}
	if err := errors.Join(o.copyTo(log, scanned.run), log.Close()); err != nil {
		return fmt.Errorf("cannot copy the Raft log to %s: %w", directory.dir, err)
	}
	return nil
}

// checkLeftover returns an error if an existing log directory has entries beyond last, the last
// index in raft.db. Such a directory cannot come from an interrupted migration. It means that
// raft.db was restored from an old backup or recreated.
func (o *legacyLog) checkLeftover(directory walDir, last uint64) error {
	if _, err := os.Stat(filepath.Join(directory.dir, manifestFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	copied := uint64(0)
	_, _, err := directory.read(func(index uint64, _ []byte) error { copied = index; return nil })
	if err == nil && copied > last {
		err = fmt.Errorf("it is older than the log in %s, which ends with entry %d", directory.dir, copied)
	}
	if err != nil {
		return damaged(filepath.Join(o.dir, stableFile), o.dir, err)
	}
	return nil
}

// copyTo appends the entries starting at index from to log.
func (o *legacyLog) copyTo(log raft.LogStore, from uint64) error {
	var batch []*raft.Log
	size := 0
	err := o.each(func(index uint64, e *raft.Log, _ error) error {
		if index < from {
			return nil
		}
		batch = append(batch, e)
		if size += len(e.Data); size < copyBytes {
			return nil
		}
		err := log.StoreLogs(batch)
		batch, size = nil, 0
		return err
	})
	if err != nil {
		return err
	}
	return log.StoreLogs(batch)
}

// scan validates the entries.
func (o *legacyLog) scan(check func([]byte) error) (*scan, error) {
	scanned, err := scanAfterSnapshot(o.dir, check)
	if err != nil {
		return nil, err
	}
	err = o.each(func(index uint64, e *raft.Log, err error) error {
		if err != nil && index < scanned.from {
			return nil // the snapshot covers this entry, so treat it as a gap
		}
		if err != nil {
			return fmt.Errorf("entry %d cannot be read: %w", index, err)
		}
		return scanned.entry(index, e)
	})
	if err := scanned.finish(err); err != nil {
		return nil, damaged(filepath.Join(o.dir, stableFile), o.dir, err)
	}
	return scanned, nil
}

// each passes every entry and its decoding error to visit.
func (o *legacyLog) each(visit func(index uint64, e *raft.Log, err error) error) error {
	return checkPages(filepath.Join(o.dir, stableFile), o.pageSize, func(key, value []byte) error {
		e := new(raft.Log)
		err := withoutPanic(func() error { return codec.NewDecoderBytes(value, new(codec.MsgpackHandle)).Decode(e) })
		return visit(binary.BigEndian.Uint64(key), e, err)
	})
}

// rewriteStable recreates raft.db without the legacy log.
func rewriteStable(dir string, stable *raftboltdb.BoltStore) (*raftboltdb.BoltStore, error) {
	values := make(map[string][]byte)
	for _, key := range [][]byte{keyCurrentTerm, keyLastVoteTerm, keyLastVoteCand, keyLog} {
		value, err := stable.Get(key)
		if isNotFound(err) {
			continue
		}
		if err != nil {
			return stable, err
		}
		values[string(key)] = value
	}
	if err := createStable(dir, values); err != nil {
		return stable, err
	}
	if err := stable.Close(); err != nil {
		return stable, err
	}
	return openBolt(filepath.Join(dir, stableFile), dir, false)
}
