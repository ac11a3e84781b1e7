package mvcc

import "sync/atomic"

// missingWatches holds those who wait for what is not there: a key, or any key that begins
// with a prefix. There is nothing in the tree that they could listen at, and what
// stands nearby would wake them for each of its neighbours. All versions of a map
// share one. Its zero value is ready.
type missingWatches struct {
	// notifiedVersion is the age of the newest tree of whose keys those who wait were told.
	notifiedVersion atomic.Uint64
	// keys are the gaps of one key, and prefixes those of any that begins so.
	keys, prefixes waiterSet
}

// waiterSet are what somebody waits for, by key or prefix. Each change makes the next tree.
type waiterSet struct {
	current atomic.Pointer[tree[waiters]]
}

// waiters is the channel of all who wait for one gap to be filled.
type waiters struct {
	filled    chan struct{}
	listeners int
}

// listen returns a channel that is closed when a gap is filled, as seen from a tree of
// some age. If a newer one was told of, that may have filled it: the channel is closed
// already. Who listens says so to forget when he stops.
func (a *missingWatches) listen(in *waiterSet, key string, version uint64) chan struct{} {
	filled := in.add(key)
	// Who tells writes the age first and looks at the gaps then, so one of the two
	// sees the other.
	if a.notifiedVersion.Load() > version {
		in.remove(key, filled)
		return *firedChannel
	}
	return filled
}

// add notes one more who waits for a gap.
func (g *waiterSet) add(key string) chan struct{} {
	for {
		old := g.current.Load()
		base := old
		if base == nil {
			base = &tree[waiters]{root: &node[waiters]{}}
		}
		next := waiters{listeners: 1}
		if found := base.root.get(key); found != nil {
			next.filled, next.listeners = found.row.filled, found.row.listeners+1
		} else {
			next.filled = make(chan struct{})
		}
		edit := base.edit()
		edit.set(key, next)
		if g.current.CompareAndSwap(old, edit.commit()) {
			return next.filled
		}
	}
}

// remove takes back one who waited with a channel, unless it is closed.
func (g *waiterSet) remove(key string, filled chan struct{}) {
	for {
		old := g.current.Load()
		found := old.root.get(key)
		if found == nil || found.row.filled != filled {
			return
		}
		edit := old.edit()
		if found.row.listeners > 1 {
			edit.set(key, waiters{filled, found.row.listeners - 1})
		} else {
			edit.remove(key)
		}
		if g.current.CompareAndSwap(old, edit.commit()) {
			return
		}
	}
}

// wake wakes all who wait for a gap.
func (g *waiterSet) wake(key string) {
	for {
		old := g.current.Load()
		found := old.root.get(key)
		if found == nil {
			return
		}
		edit := old.edit()
		edit.remove(key)
		if g.current.CompareAndSwap(old, edit.commit()) {
			close(found.row.filled)
			return
		}
	}
}

// notify wakes those who wait for keys that came with a tree of some age.
func (a *missingWatches) notify(version uint64, created []string) {
	if version > a.notifiedVersion.Load() {
		a.notifiedVersion.Store(version)
	}
	for _, key := range created {
		if a.keys.current.Load() != nil {
			a.keys.wake(key)
		}
		if prefixes := a.prefixes.current.Load(); prefixes != nil {
			prefixes.root.path(key, func(v *value[waiters]) bool {
				a.prefixes.wake(v.key)
				return true
			})
		}
	}
}
