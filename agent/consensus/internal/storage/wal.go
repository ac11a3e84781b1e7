package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
)

// walStore wraps raft-wal and repairs it after a failed write, by truncating the log to
// the acknowledged entries and reopening it. The library cannot do this itself: it may
// have lost track of what it wrote, and it never retries a failed segment rotation.
type walStore struct {
	directory walDir
	logger    hclog.Logger

	library atomic.Pointer[wal.WAL]
	// writing serializes writes. Reads do not take it.
	writing sync.Mutex
	broken  bool // a write failed and the log is not repaired yet; guarded by writing
}

var _ raft.LogStore = (*walStore)(nil)

// openWAL opens the log in a directory. The directory must be empty, or the caller must have called
// scan and repair on it.
func openWAL(directory walDir, logger hclog.Logger) (*walStore, error) {
	l := &walStore{directory: directory, logger: logger}
	return l, l.open()
}

// open opens the library's WAL and closes the previous instance.
func (l *walStore) open() error {
	return withoutPanic(func() error {
		library, err := wal.Open(l.directory.dir, wal.WithSegmentSize(int(l.directory.size)), wal.WithLogger(l.logger),
			wal.WithMetaStore(l.directory), wal.WithSegmentFiler(releasingFiler{segment.NewFiler(l.directory.dir, l.directory)}))
		if err != nil {
			return err
		}
		if before := l.library.Swap(library); before != nil {
			return before.Close()
		}
		return nil
	})
}

// withoutPanic converts a panic into an error. The libraries panic on malformed data.
func withoutPanic(do func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the log cannot be used: %v", cause)
		}
	}()
	return do()
}

// Close closes the log.
func (l *walStore) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	library := l.library.Load()
	last, err := library.LastIndex()
	if err == nil && last > 0 {
		// Recording the last index can fail on a full disk. That only makes the next start less
		// able to detect lost entries.
		_ = l.directory.confirm(last)
	}
	return library.Close()
}

// FirstIndex returns the index of the first entry, or zero if there is none.
func (l *walStore) FirstIndex() (index uint64, err error) {
	err = l.read(func(library *wal.WAL) (err error) { index, err = library.FirstIndex(); return err })
	return index, err
}

// LastIndex returns the index of the last entry, or zero if there is none.
func (l *walStore) LastIndex() (index uint64, err error) {
	err = l.read(func(library *wal.WAL) (err error) { index, err = library.LastIndex(); return err })
	return index, err
}

// GetLog reads an entry.
func (l *walStore) GetLog(index uint64, into *raft.Log) error {
	return l.read(func(library *wal.WAL) error {
		// Check the first index here, because raft-wal still returns removed entries if they are in
		// its last segment.
		if first, err := library.FirstIndex(); err == nil && index < first {
			return raft.ErrLogNotFound
		}
		return library.GetLog(index, into)
	})
}

// read calls get, and retries if it failed while a repair was reopening the WAL.
func (l *walStore) read(get func(*wal.WAL) error) error {
	for {
		library := l.library.Load()
		err := withoutPanic(func() error { return get(library) })
		if err == nil || library == l.library.Load() {
			return err
		}
	}
}

// StoreLog stores an entry, and syncs it to disk.
func (l *walStore) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries atomically and syncs them. They must follow the last entry, if there
// is one.
func (l *walStore) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	return l.write(func(library *wal.WAL) error { return library.StoreLogs(entries) })
}

// DeleteRange removes a prefix or a suffix of the log.
func (l *walStore) DeleteRange(first, last uint64) error {
	return l.write(func(library *wal.WAL) error { return library.DeleteRange(first, last) })
}

// write calls change to modify the log, and repairs the log if change fails. If an earlier repair
// has failed, write repeats that repair first.
func (l *walStore) write(change func(*wal.WAL) error) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.broken {
		if err := l.repair(); err != nil {
			return err
		}
	}
	l.broken = false
	err := withoutPanic(func() error { return change(l.library.Load()) })
	if err == nil || errors.Is(err, wal.ErrClosed) {
		return err
	}
	l.broken = l.repair() != nil
	if l.broken || !errors.Is(err, wal.ErrSealed) {
		return err
	}
	// ErrSealed means that the library failed to start a new segment after the previous write. The
	// repair has created the missing segment, so retry.
	err = withoutPanic(func() error { return change(l.library.Load()) })
	l.broken = err != nil
	return err
}

// repair truncates the log to the acknowledged entries and reopens it.
func (l *walStore) repair() error {
	confirmed, err := l.LastIndex()
	if err != nil {
		return err
	}
	list, err := l.directory.Load("")
	if err != nil {
		return err
	}
	var last segmentEnd
	if n := len(list.Segments); n > 0 {
		info := list.Segments[n-1]
		if last, err = readSegmentFile(l.directory.path(info), new([]byte), info, confirmed, nil); err != nil {
			return &fileError{l.directory.path(info), err}
		}
	}
	if err := l.directory.repair(list, last); err != nil {
		return err
	}
	return l.open()
}
