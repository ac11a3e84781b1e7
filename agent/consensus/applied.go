package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
)

// applied tracks the last log index that the state machine has applied, and notifies the goroutines
// that wait for that index to change.
type applied struct {
	// index is the index of the last applied entry, or the last index of the snapshot that the
	// state machine has restored.
	index atomic.Uint64

	mu      sync.Mutex
	waited  bool          // whether changes has returned the current channel
	changed chan struct{} // closed and replaced when entries are applied
}

// changes returns a channel that is closed when the state machine next applies entries or restores
// a snapshot. The caller must then check the index again.
func (a *applied) changes() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	a.waited = true
	return a.changed
}

// reach raises the applied index to index. It never lowers the applied index.
func (a *applied) reach(index uint64) {
	for {
		was := a.index.Load()
		if was >= index || a.index.CompareAndSwap(was, index) {
			return
		}
	}
}

// wake wakes all goroutines that wait on a channel from [applied.changes].
func (a *applied) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waited {
		close(a.changed)
		a.changed, a.waited = make(chan struct{}), false
	}
}

// ErrNotApplied means that the caller stopped waiting before the state machine had applied the
// required entry.
var ErrNotApplied = errors.New("this server has not caught up")

// Applied returns the index up to which the state machine is current. That includes committed
// entries that Raft never passes to the state machine, such as barriers.
func (n *Node) Applied() uint64 {
	n.hasApplied(n.raft.CommitIndex())
	return n.applied.index.Load()
}
