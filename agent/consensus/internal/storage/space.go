package storage

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
)

// Space describes a file system, in bytes.
type Space struct {
	Free  int64 // the bytes that are available to the process's user
	Total int64
}

// spaceGuard keeps a reserve of free space for votes, Raft's own entries and snapshots.
// A nil spaceGuard admits everything.
type spaceGuard struct {
	server  string // the node name, because errors may be shown on other agents
	dir     string
	reserve int64
	measure func(dir string) (Space, error)

	mu      sync.Mutex
	checked time.Time
	left    int64 // bytes that may be written before the next measurement

	claimed atomic.Int64 // bytes that running snapshots are still expected to write
}

// reserveOf returns the reserve, which is scaled down on a small file system.
func (r *spaceGuard) reserveOf(s Space) int64 { return min(r.reserve, s.Total/maxReserveShare) }

// admit implements [Store.Admit]. It measures the free space only if the last measurement is older
// than spaceMaxAge, or the space that it found has been used up.
func (r *spaceGuard) admit(bytes, inFlight int) error {
	if r == nil || r.take(bytes) {
		return nil
	}
	seen, err := r.measure(r.dir)
	if err != nil {
		return nil // if the disk fails or hangs, the write will reveal that
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// A concurrent caller may have recorded a measurement meanwhile. Recording this one too would
	// forget the bytes that have been admitted since.
	if r.takeLocked(bytes) {
		return nil
	}
	reserve := r.reserveOf(seen)
	unwritten := int64(inFlight) + r.claimed.Load()
	r.checked, r.left = time.Now(), seen.Free-reserve-unwritten
	if r.left >= 0 {
		return nil
	}
	pending := ""
	if seen.Free >= reserve {
		pending = fmt.Sprintf(", and writes of %s are in progress", byteSize(unwritten))
	}
	return fmt.Errorf("%w%s: %s has %s free, and a reserve of %s is kept for Raft metadata and snapshots%s; writes resume automatically when space is available",
		ErrFull, r.where(), r.dir, byteSize(seen.Free), byteSize(reserve), pending)
}

// take deducts bytes from the space that the last measurement has left, and reports whether that
// was possible. It is not possible if the measurement is too old, or has left too little space.
func (r *spaceGuard) take(bytes int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.takeLocked(bytes)
}

// takeLocked is [spaceGuard.take] for a caller that holds r.mu.
func (r *spaceGuard) takeLocked(bytes int) bool {
	if r.left < int64(bytes) || time.Since(r.checked) >= spaceMaxAge {
		return false
	}
	r.left -= int64(bytes)
	return true
}

// claim sets space aside for a snapshot. Otherwise the log could grow into that space
// while the snapshot is written, and no later snapshot would fit either.
func (r *spaceGuard) claim(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claimed.Add(bytes)
	r.left -= bytes
}

// where returns " on server NAME" for error messages, or "" if the server has no name.
func (r *spaceGuard) where() string {
	if r.server == "" {
		return ""
	}
	return " on server " + r.server
}

// admitSnapshot returns ErrFull if a snapshot has reached the part of the reserve that
// is kept for the log.
func (r *spaceGuard) admitSnapshot() error {
	seen, err := r.measure(r.dir)
	if err != nil {
		return nil
	}
	floor := r.reserveOf(seen) / logReserveShare
	if seen.Free >= floor {
		return nil
	}
	return fmt.Errorf("%w for a snapshot%s: %s has %s free, and %s are kept for the log", ErrFull, r.where(), r.dir, byteSize(seen.Free), byteSize(floor))
}

// byteSize formats a size for messages.
func byteSize(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }
