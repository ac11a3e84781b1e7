package mvcc

// Fired reports, without blocking, whether any watched row has changed.
func (w *Watch) Fired() bool {
	for _, ch := range w.chans {
		select {
		case <-ch:
			return true
		default:
		}
	}
	return false
}

// Awaited returns the number of missing keys and prefixes that readers are waiting for.
func (m Map[V]) Awaited() (n int) {
	a := m.tree.missing
	for _, g := range []*waiterSet{&a.keys, &a.prefixes} {
		if t := g.current.Load(); t != nil {
			n += t.size
		}
	}
	return n
}
