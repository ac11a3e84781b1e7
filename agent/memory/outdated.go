package memory

import "time"

// Pin records that an operation reads an old version of the data, until the reservation is released. Unlike
// other slow operations, it is aborted only by [Budget.Retire] and [Budget.Reclaim].
func (b *Budget) Pin(abort func()) *Reservation {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &Reservation{budget: b, charge: &charge{users: 1}, abort: abort, pin: true}
	b.hold(r)
	return r
}

// Retire records that a change has replaced or deleted bytes of stored rows. A reader keeps the rows that were current
// at its start in memory, so Retire aborts the reservations that have outlasted more than limit bytes. The limit
// falls as the data grows, so changes that replace nothing must be reported too.
func (b *Budget) Retire(bytes int64, limit func() int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retired += bytes
	if b.mostOutlasted() > minOutlasted {
		b.abortOutdated(limit())
	}
}

// Reclaim aborts the oldest readers if they may keep at least bytes of replaced rows in memory, and waits until they
// have ended. If [Budget.Retire] has aborted readers since the last call, it waits for those instead. It reports
// whether there were any, in which case the caller should collect garbage, and call it again if that frees too little.
func (b *Budget) Reclaim(bytes int64) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	if most := b.mostOutlasted(); b.ending == nil && most >= bytes {
		b.abortOutdated(most / 2) // readers of a similar age keep the same rows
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

// mostOutlasted returns the bytes that were retired since the oldest reader began. The caller holds the lock.
func (b *Budget) mostOutlasted() (most int64) {
	for r := range b.held {
		most = max(most, b.retired-r.retired)
	}
	return most
}

// abortOutdated aborts the readers that have outlasted more than allowed bytes. The caller holds the lock.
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
