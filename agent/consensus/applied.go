package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
)

// applied is how far the state machine has come.
type applied struct {
	// index is the last entry that it has applied, or that its snapshot ends
	// with.
	index atomic.Uint64

	mu      sync.Mutex
	waited  bool          // whether anybody has asked for changed
	changed chan struct{} // closed, and made anew, when something was applied
}

// changes returns a channel that is closed when something was applied, or may
// soon be.
func (a *applied) changes() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	a.waited = true
	return a.changed
}

// reach notes that all up to an index is applied, unless more was known.
func (a *applied) reach(index uint64) {
	for {
		was := a.index.Load()
		if was >= index || a.index.CompareAndSwap(was, index) {
			return
		}
	}
}

// wake wakes all who wait for a change.
func (a *applied) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waited {
		close(a.changed)
		a.changed, a.waited = make(chan struct{}), false
	}
}

// ErrNotApplied says that the state machine has not come as far as was waited
// for.
var ErrNotApplied = errors.New("this server has not caught up")

// Applied returns the last entry that the state machine has applied or that needs no applying.
func (n *Node) Applied() uint64 {
	n.hasApplied(n.raft.CommitIndex())
	return n.applied.index.Load()
}
