package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// leadership is what a node knows of leading, apart from Raft itself.
type leadership struct {
	// readyTerm is the term whose first barrier was applied here, or zero.
	readyTerm atomic.Uint64

	mu      sync.Mutex
	term    *leaderTerm   // the one under way, once its barrier is applied
	changed chan struct{} // closed, and made anew, when anything changes
}

// leaderTerm is the time for which this server leads: a term of Raft, or a part of
// one, if the disk hangs in between.
type leaderTerm struct {
	ctx    context.Context
	end    context.CancelFunc
	number uint64 // Raft's of the term, set before it is made known
}

// Leading reports whether this server leads and has applied the first barrier
// of its term, so that its state holds all that was ever committed, and no other
// server can have committed more: its lease holds. While its disk fails or hangs
// it does not lead.
func (n *Node) Leading() bool { return n.isLeader() && n.lease.holds() }

// isLeader is Leading whether the lease holds or not.
func (n *Node) isLeader() bool {
	// A server leads a term once at most, and terms only grow: if it leads
	// now, and the term is the one of the barrier afterwards, then it is this
	// term that it leads.
	term := n.leadership.readyTerm.Load()
	return term != 0 && n.stores.healthy() && n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term
}

// Leader returns the ID of the leader, if one is known here. It is not this
// server while its disk hangs, or while its lease has run out.
func (n *Node) Leader() (id string, ok bool) {
	_, server := n.raft.LeaderWithID()
	if string(server) == n.cfg.ID && (n.stores.blocked() != nil || !n.lease.holds()) {
		return "", false
	}
	return string(server), server != ""
}

// LastContact returns for how long nothing was heard of a leader: zero on the
// leader itself, for as long as its disk does not hang and its lease holds, and
// the time since Open if there never was one.
func (n *Node) LastContact() time.Duration {
	if n.raft.State() == raft.Leader {
		if hanging := n.stores.watch.hanging(); hanging != nil {
			return hanging.Age
		}
		return n.lease.silence()
	}
	// The transport acknowledges heartbeats before Raft sees them, but knows nothing of a step-down.
	// Raft records that only after it has stored the new term and its vote.
	return min(n.transport.sinceContact(), time.Since(n.raft.LastContact()), n.lease.sinceQuorum())
}

// WaitLeader waits until this server is Leading, or another is known to lead.
// Its errors are ErrNoLeader, if ctx ends first, and ErrStopped. If it is the
// disk that keeps this server from leading, the error is also a [Fault].
func (n *Node) WaitLeader(ctx context.Context) error {
	for {
		_, changed := n.currentLeaderTerm()
		if n.Leading() {
			return nil
		}
		if id, ok := n.Leader(); ok && id != n.cfg.ID {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return n.withFault(fmt.Errorf("%w: %w", ErrNoLeader, context.Cause(ctx)))
		case <-n.stopping:
			return ErrStopped
		}
	}
}

// WhileLeader calls fn each time this server is Leading, with a context that
// ends with its leadership or with ctx, and waits for fn to return before it
// calls it again. If fn returns nil while leadership lasts, it is called again
// in the next one; if it returns an error while its context has not ended,
// WhileLeader returns that error. It returns nil when ctx ends, and ErrStopped
// when the node does.
func (n *Node) WhileLeader(ctx context.Context, fn func(ctx context.Context) error) error {
	var last *leaderTerm
	for ctx.Err() == nil {
		led, changed := n.currentLeaderTerm()
		if led != nil && led != last {
			last = led
			if err := n.runInTerm(ctx, led, fn); err != nil {
				return err
			}
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-n.stopping:
			return ErrStopped
		}
	}
	return nil
}

// runInTerm calls fn for one term. The error is fn's, unless its context ended.
func (n *Node) runInTerm(ctx context.Context, led *leaderTerm, fn func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	release := context.AfterFunc(led.ctx, cancel)
	defer release()
	err := fn(ctx)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// currentLeaderTerm returns the term under way, or nil, and a channel that is
// closed when that may have changed.
func (n *Node) currentLeaderTerm() (*leaderTerm, <-chan struct{}) {
	n.leadership.mu.Lock()
	defer n.leadership.mu.Unlock()
	return n.leadership.term, n.leadership.changed
}

// watchLeadership turns Raft's notices into terms, until the node stops.
func (n *Node) watchLeadership(observed <-chan raft.Observation) {
	var led *leaderTerm
	for {
		select {
		case leads := <-n.raft.LeaderCh():
			// Raft drops all notices but the last: two that say "leads" in a
			// row mean that leadership was lost in between.
			n.endTerm(led)
			led = nil
			if leads {
				led = n.beginTerm()
			}
		case <-n.stores.watch.changed:
			// A term ends when the disk hangs, and a new one begins when it
			// serves again and Raft still leads. If both came to pass since
			// the last look, then one ends and another begins.
			n.endTerm(led)
			led = nil
			if hanging := n.stores.blocked(); hanging != nil {
				n.cfg.Logger.Error("this server cannot act as leader while its disk is unresponsive", "error", hanging)
			} else {
				n.cfg.Logger.Info("the disk has recovered")
				if n.raft.State() == raft.Leader {
					led = n.beginTerm()
				}
			}
		case <-observed:
			n.leadership.mu.Lock()
			n.notifyLeaderChangeLocked()
			n.leadership.mu.Unlock()
		case <-n.stopping:
			n.endTerm(led)
			return
		}
	}
}

// notifyLeaderChange wakes those who wait for a leader.
func (n *Node) notifyLeaderChange() {
	n.leadership.mu.Lock()
	defer n.leadership.mu.Unlock()
	n.notifyLeaderChangeLocked()
}

// leaseLeft is for how long this leader's lease lasts, or zero.
func (n *Node) leaseLeft() time.Duration {
	if n.raft.State() != raft.Leader {
		return 0
	}
	return n.lease.left()
}

// FollowerProgress returns what this leader knows of the other servers of its
// configuration, by their IDs. On other servers it is nil.
func (n *Node) FollowerProgress() map[string]Progress {
	term := n.raft.CurrentTerm()
	if n.raft.State() != raft.Leader {
		return nil
	}
	return n.lease.progress(term)
}

// beginTerm starts to catch up with what earlier leaders committed, and
// returns the term that is made known after that.
func (n *Node) beginTerm() *leaderTerm {
	led := &leaderTerm{}
	led.ctx, led.end = context.WithCancel(context.Background())
	if n.begin() {
		go func() {
			defer n.calls.Done()
			n.catchUp(led)
		}()
	}
	return led
}

// catchUp puts a barrier through the log and makes the term known.
func (n *Node) catchUp(led *leaderTerm) {
	for led.ctx.Err() == nil {
		term := n.raft.CurrentTerm()
		if n.raft.State() != raft.Leader {
			return // the notice is on its way
		}
		n.lease.refresh(term) // a lone voter needs no answers
		err := n.raft.Barrier(QueueTimeout).Error()
		if n.halted() {
			return // its state lacks committed entries
		}
		if err == nil && n.cfg.FirstCommand != nil {
			if command := n.cfg.FirstCommand(); command != nil {
				err = n.raft.Apply(command, QueueTimeout).Error()
			}
		}
		switch {
		case err == nil && n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term:
			n.publishTerm(led, term)
			return
		case err == nil, errors.Is(err, raft.ErrEnqueueTimeout):
			continue
		default:
			n.cfg.Logger.Debug("the new leader's initial barrier failed", "error", err)
			return
		}
	}
}

// publishTerm announces a term, unless it has ended.
func (n *Node) publishTerm(led *leaderTerm, term uint64) {
	n.leadership.mu.Lock()
	defer n.leadership.mu.Unlock()
	if led.ctx.Err() != nil {
		return
	}
	led.number = term
	n.leadership.readyTerm.Store(term)
	n.leadership.term = led
	n.notifyLeaderChangeLocked()
}

// endTerm ends a term, if there is one, and the one that is known.
func (n *Node) endTerm(led *leaderTerm) {
	n.leadership.mu.Lock()
	defer n.leadership.mu.Unlock()
	for _, over := range []*leaderTerm{led, n.leadership.term} {
		if over != nil {
			over.end()
		}
	}
	n.leadership.readyTerm.Store(0)
	n.leadership.term = nil
	n.notifyLeaderChangeLocked()
}

// notifyLeaderChangeLocked wakes all who wait for a change. The caller holds the lock.
func (n *Node) notifyLeaderChangeLocked() {
	close(n.leadership.changed)
	n.leadership.changed = make(chan struct{})
}

// Changed returns a channel that is closed when something may have changed about
// who leads.
func (n *Node) Changed() <-chan struct{} {
	_, changed := n.currentLeaderTerm()
	return changed
}

// Silence is how long after it was last heard of a leader may be taken for lost:
// several heartbeats, and well before anybody stands for election.
func (n *Node) Silence() time.Duration { return n.cfg.timeout() / 2 }

// ElectionTimeout is [BaseTimeout] scaled by the configured multiplier.
func (n *Node) ElectionTimeout() time.Duration { return n.cfg.timeout() }
