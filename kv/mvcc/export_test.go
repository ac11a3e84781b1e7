package mvcc

// Fired reports, without sleeping, whether anything under watch has changed.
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

// Awaited is how many missing keys and prefixes somebody waits for.
func (m Map[V]) Awaited() (n int) {
	a := m.tree.missing
	for _, g := range []*waiterSet{&a.keys, &a.prefixes} {
		if t := g.current.Load(); t != nil {
			n += t.size
		}
	}
	return n
}
