package storage

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Log is a log store that tracks the sizes of its entries.
type Log struct {
	raft.LogStore

	// deleting serializes removals, so that the store and the sizes field see them in the same
	// order.
	deleting sync.Mutex

	mu    sync.Mutex
	sizes entrySizes
}

// StoreLog appends an entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if err := l.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range entries {
		l.sizes.add(entry)
	}
	return nil
}

// DeleteRange removes a prefix or a suffix of the log.
func (l *Log) DeleteRange(first, last uint64) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	if err := l.LogStore.DeleteRange(first, last); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sizes.remove(first, last)
	return nil
}

// bytesBetween returns the size of the entries in (after, last].
func (l *Log) bytesBetween(after, last uint64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.sizes
	if len(s.offsets) == 0 || last <= after {
		return 0
	}
	return s.offsets[s.countThrough(last)] - s.offsets[s.countThrough(after)]
}

// trim removes the oldest entries until the entries up to index occupy at most keep bytes. It
// always keeps at least minTrailingEntries of those entries.
func (l *Log) trim(index uint64, keep int64) error {
	l.mu.Lock()
	s := &l.sizes
	excess := 0
	if count := s.countThrough(index); count > minTrailingEntries {
		excess, _ = slices.BinarySearch(s.offsets[:count-minTrailingEntries], s.offsets[count]-keep)
	}
	last := s.first + uint64(excess) - 1
	l.mu.Unlock()
	if excess == 0 {
		return nil
	}
	first, err := l.FirstIndex()
	if err != nil || first == 0 || first > last { // Raft may have removed the entries meanwhile
		return err
	}
	return l.DeleteRange(first, last)
}

// entrySizes holds the cumulative sizes of consecutive entries.
type entrySizes struct {
	first uint64
	// Entry first+i occupies the range from offsets[i] to offsets[i+1].
	offsets []int64
}

func entrySize(e *raft.Log) int64 { return int64(len(e.Data) + len(e.Extensions) + entryOverhead) }

// add records the size of an entry. If the entry does not directly follow the previous one, add
// discards the earlier entries, as the WAL does.
func (s *entrySizes) add(e *raft.Log) {
	if len(s.offsets) == 0 || e.Index != s.first+uint64(len(s.offsets)-1) {
		s.first, s.offsets = e.Index, []int64{0}
	}
	s.offsets = append(s.offsets, s.offsets[len(s.offsets)-1]+entrySize(e))
}

// remove discards the sizes of the entries from first to last, which must be a prefix or a suffix
// of the log.
func (s *entrySizes) remove(first, last uint64) {
	if first > s.first && len(s.offsets) > 0 {
		s.offsets = s.offsets[:s.countThrough(first-1)+1]
		return
	}
	count := s.countThrough(last)
	s.first, s.offsets = s.first+uint64(count), s.offsets[count:]
}

// countThrough returns the number of entries up to and including index.
func (s *entrySizes) countThrough(index uint64) int {
	if len(s.offsets) == 0 || index < s.first {
		return 0
	}
	return int(min(index-s.first+1, uint64(len(s.offsets)-1)))
}
