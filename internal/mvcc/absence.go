package mvcc

import "sync/atomic"

// missingWatches tracks the readers that wait for a missing key, or for the first key with a
// prefix. The tree has no node that such a reader could watch, and watching the nearest node would
// wake the reader for every change to a neighboring key.
//
// All versions of a map share one missingWatches. The zero value is ready to use.
type missingWatches struct {
	// notifiedVersion is the newest version of the tree whose new keys have been passed to notify.
	notifiedVersion atomic.Uint64
	// keys holds the readers that wait for an exact key, and prefixes holds the readers that wait
	// for any key with a prefix.
	keys, prefixes waiterSet
}

// waiterSet maps missing keys or prefixes to the readers that wait for them. It needs no lock,
// because each change builds a new tree and installs it with a compare-and-swap.
type waiterSet struct {
	current atomic.Pointer[tree]
}

// waiters describes the readers that wait for one missing key or prefix: the channel that they
// share, and how many they are.
type waiters struct {
	filled    chan struct{}
	listeners int
}

// listen registers a reader that found key missing in the given version of the tree. It returns a
// channel that is closed when the key is created.
//
// If the readers of a newer version's keys have already been woken, that version may contain the
// key, so listen returns a closed channel. The reader must call [waiterSet.remove] when it stops
// waiting.
func (a *missingWatches) listen(in *waiterSet, key string, version uint64) chan struct{} {
	filled := in.add(key)
	// notify stores the version before it looks for waiters, and listen adds the waiter before it
	// loads the version. If they run concurrently, at least one of them therefore sees the other's
	// write, and no wake-up is lost.
	if a.notifiedVersion.Load() > version {
		in.remove(key, filled)
		return *firedChannel
	}
	return filled
}

// add registers one more reader that waits for key, and returns the channel that wakes it.
func (g *waiterSet) add(key string) chan struct{} {
	for {
		old := g.current.Load()
		base := old
		if base == nil {
			base = &tree{root: &node{}}
		}
		next := waiters{listeners: 1}
		if found := base.root.get(key); found != nil {
			next = unwrap[waiters](found)
			next.listeners++
		} else {
			next.filled = make(chan struct{})
		}
		edit := base.edit()
		edit.set(key, leaf{row: next})
		if g.current.CompareAndSwap(old, edit.commit()) {
			return next.filled
		}
	}
}

// remove unregisters one reader that was waiting for key on the channel filled. It does nothing if
// that channel has already been closed.
func (g *waiterSet) remove(key string, filled chan struct{}) {
	for {
		old := g.current.Load()
		found := old.root.get(key)
		if found == nil || unwrap[waiters](found).filled != filled {
			return
		}
		edit := old.edit()
		if listeners := unwrap[waiters](found).listeners; listeners > 1 {
			edit.set(key, leaf{row: waiters{filled, listeners - 1}})
		} else {
			edit.remove(key)
		}
		if g.current.CompareAndSwap(old, edit.commit()) {
			return
		}
	}
}

// wake wakes and unregisters all readers that wait for key.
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
			close(unwrap[waiters](found).filled)
			return
		}
	}
}

// notify wakes the readers that wait for any of the keys that a version of the tree has created, or
// for a prefix of such a key.
func (a *missingWatches) notify(version uint64, created []string) {
	if version > a.notifiedVersion.Load() {
		a.notifiedVersion.Store(version)
	}
	for _, key := range created {
		if a.keys.current.Load() != nil {
			a.keys.wake(key)
		}
		if prefixes := a.prefixes.current.Load(); prefixes != nil {
			prefixes.root.path(key, func(v *value) bool {
				a.prefixes.wake(v.key)
				return true
			})
		}
	}
}
