package storage

import (
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// releasingFiler frees the write buffer of a segment once the segment is sealed, which means that
// it accepts no more entries. raft-wal would otherwise keep using the segment's writer for reads,
// and the writer retains a buffer as large as its largest batch.
type releasingFiler struct{ types.SegmentFiler }

// Create creates a segment.
func (f releasingFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.wrap(info, f.SegmentFiler.Create)
}

// RecoverTail opens the last segment for appending.
func (f releasingFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.wrap(info, f.SegmentFiler.RecoverTail)
}

func (f releasingFiler) wrap(info types.SegmentInfo, open func(types.SegmentInfo) (types.SegmentWriter, error)) (types.SegmentWriter, error) {
	writer, err := open(info)
	if err != nil {
		return nil, err
	}
	return &releasingSegment{filer: f.SegmentFiler, info: info, writer: writer, reader: writer}, nil
}

// releasingSegment replaces its writer with a plain reader when the segment is sealed.
type releasingSegment struct {
	filer types.SegmentFiler

	// The library serializes Append, Sealed and ForceSeal. mu protects concurrent readers.
	mu     sync.RWMutex
	info   types.SegmentInfo
	writer types.SegmentWriter // nil once the segment is sealed and has its own reader
	reader types.SegmentReader
}

// Append appends entries and syncs them.
func (s *releasingSegment) Append(entries []types.LogEntry) error {
	if s.writer == nil {
		return types.ErrSealed
	}
	return s.writer.Append(entries)
}

// Sealed reports whether the segment is full. The library calls it after each append.
func (s *releasingSegment) Sealed() (sealed bool, indexStart uint64, err error) {
	if s.writer == nil {
		return true, s.info.IndexStart, nil
	}
	if sealed, indexStart, err = s.writer.Sealed(); sealed && err == nil {
		s.release(indexStart)
	}
	return sealed, indexStart, err
}

// ForceSeal seals the segment before it is full.
func (s *releasingSegment) ForceSeal() (indexStart uint64, err error) {
	if s.writer == nil {
		return s.info.IndexStart, nil
	}
	if indexStart, err = s.writer.ForceSeal(); err == nil {
		s.release(indexStart)
	}
	return indexStart, err
}

func (s *releasingSegment) release(indexStart uint64) {
	info := s.info
	info.MaxIndex, info.IndexStart = s.writer.LastIndex(), indexStart
	reader, err := s.filer.Open(info)
	if err != nil {
		return // the writer keeps serving reads
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.writer.Close() // its data is already synced
	s.info, s.writer, s.reader = info, nil, reader
}

// LastIndex returns the index of the last entry, or zero.
func (s *releasingSegment) LastIndex() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.writer == nil {
		return s.info.MaxIndex
	}
	return s.writer.LastIndex()
}

// GetLog reads an encoded entry.
func (s *releasingSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.reader.GetLog(index)
}

// Close closes the file.
func (s *releasingSegment) Close() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.reader.Close()
}
