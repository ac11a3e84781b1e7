package storage

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"

	"github.com/hashicorp/raft"
)

// scan validates the stored entries at startup. It finds entries that would make Raft panic, either
// at startup or when they are committed. Entries before the index from are covered by a snapshot,
// and may have gaps. Commands are checked on all CPUs, because the server is unavailable until the
// scan ends.
type scan struct {
	from uint64
	// check validates a command; see Options.Machine. It is nil if the log is only inspected.
	check func(data []byte) error

	// first and last are the lowest and highest index in the log, or zero if it is empty. run is
	// the index from which the log continues to its end without a gap.
	first, run, last uint64
	// lastTerm is the term of the last entry, and fromTerm that of the first entry after
	// the snapshot.
	lastTerm, fromTerm uint64
	// configurations holds the indexes of the configuration entries after the snapshot,
	// and configuration the data of the last one.
	configurations []uint64
	configuration  []byte
	sizes          entrySizes

	commands *commands // the batch being filled, or nil
	queue    chan *commands
	free     chan *commands
	workers  sync.WaitGroup

	mu    sync.Mutex
	err   error // the error of the first command that cannot be applied
	index uint64
}

// commands is a batch of commands for one worker.
type commands struct {
	indexes []uint64
	ends    []int // the end offset of each command in data
	data    []byte
}

// scanAfterSnapshot starts a scan of the entries after the newest snapshot in dir.
func scanAfterSnapshot(dir string, check func([]byte) error) (*scan, error) {
	names, err := snapshotNames(dir)
	if err != nil {
		return nil, err
	}
	var newest snapshotName
	if len(names) > 0 {
		newest = names[0]
	}
	return newScan(newest.index+1, check), nil
}

// newScan starts a scan. The caller must call finish.
func newScan(from uint64, check func(data []byte) error) *scan {
	l := &scan{from: from, check: check}
	if check == nil {
		return l
	}
	workers := runtime.GOMAXPROCS(0)
	l.queue, l.free = make(chan *commands, workers), make(chan *commands, 2*workers+1)
	for range cap(l.free) {
		l.free <- new(commands)
	}
	for range workers {
		l.workers.Go(l.work)
	}
	return l
}

// stored decodes and validates one entry as it is stored on disk.
func (l *scan) stored(index uint64, value []byte) error {
	e, err := parseEntry(value)
	if err != nil {
		return fmt.Errorf("entry %d cannot be read: %w", index, err)
	}
	return l.entry(index, &e)
}

// entry validates an entry. It does not retain the entry's data.
func (l *scan) entry(index uint64, e *raft.Log) error {
	switch {
	case l.first == 0:
		// Accept any index for the first entry. If the log does not continue the snapshot,
		// checkHistory reports that later.
		l.first, l.run = index, index
	case index <= l.last:
		return fmt.Errorf("entry %d comes after entry %d", index, l.last)
	case index > max(l.last+1, l.from):
		return fmt.Errorf("entry %d cannot be read: %w", max(l.last+1, l.from), raft.ErrLogNotFound)
	case index > l.last+1:
		l.run = index
	}
	if e.Index != index {
		return fmt.Errorf("entry %d contains the index %d", index, e.Index)
	}
	l.last, l.lastTerm = index, e.Term
	l.sizes.add(e)
	if index < l.from {
		return nil
	}
	if l.fromTerm == 0 {
		l.fromTerm = e.Term
	}
	switch {
	case e.Type == raft.LogConfiguration:
		l.configurations = append(l.configurations, index)
		l.configuration = bytes.Clone(e.Data)
	case e.Type == raft.LogCommand && l.check != nil:
		l.add(index, e.Data)
	}
	return nil
}

// add queues a command for checking.
func (l *scan) add(index uint64, data []byte) {
	if l.commands == nil {
		l.commands = <-l.free
	}
	c := l.commands
	c.data = append(c.data, data...)
	c.ends, c.indexes = append(c.ends, len(c.data)), append(c.indexes, index)
	if len(c.data) >= scanBatchBytes || len(c.ends) >= scanBatchEntries {
		l.queue <- c
		l.commands = nil
	}
}

// work checks commands until there are no more.
func (l *scan) work() {
	for c := range l.queue {
		begin := 0
		for i, end := range c.ends {
			if err := l.check(c.data[begin:end:end]); err != nil {
				l.fail(c.indexes[i], err)
				break
			}
			begin = end
		}
		if cap(c.data) > 2*scanBatchBytes {
			c.data = nil
		}
		c.data, c.ends, c.indexes = c.data[:0], c.ends[:0], c.indexes[:0]
		l.free <- c
	}
}

func (l *scan) fail(index uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil || index < l.index {
		l.index, l.err = index, fmt.Errorf("entry %d cannot be applied: %w", index, err)
	}
}

// finish waits for the workers and returns the error of the first invalid entry. err is
// the error that ended the scan, if any.
func (l *scan) finish(err error) error {
	if l.check != nil {
		if l.commands != nil {
			l.queue <- l.commands
			l.commands = nil
		}
		close(l.queue)
		l.workers.Wait()
	}
	// A worker's error takes precedence, because the commands that the workers checked come before
	// the entry that caused err.
	if l.err != nil {
		return l.err
	}
	return err
}
