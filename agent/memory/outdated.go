package memory

// Pin records that an operation reads an old version of the data, until the reservation is released. Unlike
// other slow operations, it is aborted only by [Budget.Retire].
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
	allowed := int64(-1)
	for r := range b.held {
		outlasted := b.retired - r.retired
		if outlasted <= minInFlight/4 { // below any limit
			continue
		}
		if allowed < 0 {
			allowed = limit()
		}
		if outlasted > allowed {
			b.counts.Aborted++
			delete(b.held, r)
			r.abort()
		}
	}
}
