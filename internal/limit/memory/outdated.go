package memory

import "time"

// Pin registers an operation that keeps a version of the state in memory until the returned
// reservation is released. The operation is never aborted just for being slow. Only [Budget.Retire]
// and [Budget.Reclaim] call abort, when its version keeps too many replaced rows alive.
func (b *Budget) Pin(abort func()) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &Reservation{budget: b, charge: &charge{users: 1}, abort: abort, pin: true}
	b.hold(r)
	return r
}

// Retire records that a write has replaced or deleted stored rows with a total size of bytes.
//
// A reader keeps in memory the rows that were current when it started. Retire therefore aborts each
// reader since whose start more than limit() bytes have been replaced. The caller must also report
// writes that replace nothing, because the limit falls as the data grows.
//
// The count can be too high, because it includes newer rows that the reader never saw. On a leader
// whose heap is full, frequent writes can therefore abort a backup that keeps little memory. A
// follower can still serve that backup.
func (b *Budget) Retire(bytes int64, limit func() int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retired += bytes
	if b.mostOutlasted() > minOutlasted {
		b.abortOutdated(limit())
	}
}

// Reclaim tries to free memory that slow readers hold in old versions of the state. If at least
// bytes of rows were replaced since the oldest reader started, it aborts the oldest readers and
// waits for them to end. If [Budget.Retire] has aborted readers since the last call, Reclaim waits
// for those readers instead.
//
// It reports whether it waited for any reader. If so, the caller should collect garbage, and call
// Reclaim again if that frees too little.
func (b *Budget) Reclaim(bytes int64) bool {
	b.mu.Lock()
	if most := b.mostOutlasted(); b.ending == nil && most >= bytes {
		// Also abort the readers that may be keeping more than half as many replaced rows as the
		// oldest reader, because they keep many of the same rows in memory.
		b.abortOutdated(most / 2)
	}
	ending := b.ending
	b.ending = nil
	b.mu.Unlock()

	timeout := time.NewTimer(reclaimWait)
	defer timeout.Stop()
	for _, released := range ending {
		select {
		case <-released:
		case <-timeout.C:
			return true
		}
	}
	return ending != nil
}

// mostOutlasted returns the bytes of rows that were replaced since the oldest reader started. The
// caller must hold b.mu.
func (b *Budget) mostOutlasted() (most int64) {
	for r := range b.held {
		most = max(most, b.retired-r.retired)
	}
	return most
}

// abortOutdated aborts each reader since whose start more than allowed bytes of rows were replaced.
// The caller must hold b.mu.
func (b *Budget) abortOutdated(allowed int64) {
	var ending []chan struct{}
	for r := range b.held {
		if b.retired-r.retired > max(allowed, minOutlasted) {
			b.counts.Aborted++
			delete(b.held, r)
			r.released = make(chan struct{})
			ending = append(ending, r.released)
			r.abort()
		}
	}
	if ending != nil {
		b.ending = ending
	}
}
