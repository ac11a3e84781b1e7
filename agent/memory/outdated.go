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

// Retire records that bytes of stored rows were replaced or deleted. A reader keeps the rows that were current
// at its start in memory, so Retire aborts the reservations that have outlasted more than limit bytes.
func (b *Budget) Retire(bytes, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.retired
	if b.retired += bytes; b.retired/retireStep == before/retireStep {
		return
	}
	for r := range b.held {
		if b.retired-r.retired > limit {
			b.counts.Aborted++
			delete(b.held, r)
			r.abort()
		}
	}
}
