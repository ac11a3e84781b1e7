package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/attempt"
)

// proposals tracks commands from their admission until Raft completes them, even if their callers
// have stopped waiting. A command is overdue once its client may have received an error. A later
// write must not enter the log before an overdue command, which could otherwise overwrite that
// later write.
type proposals struct {
	mu      sync.Mutex
	pending map[*proposal]struct{}
	// noneDueBefore is a time before which no pending command becomes overdue. Until that time, the
	// method overdue need not search the pending commands.
	noneDueBefore time.Time
}

// proposal is a command that is being submitted to Raft.
type proposal struct {
	// due is the time from which the command's client may have received an error, which makes the
	// command overdue. It is guarded by proposals.mu.
	due time.Time
	// queued is closed when the command has been queued in Raft, which fixes its order. done is
	// closed when the command has been applied. Both are also closed if the command fails.
	queued, done chan struct{}
}

// newProposal returns a proposal for a command, with the time at which the command's client may
// give up. That time is the expiry of a if another agent has set one, or else the deadline of ctx,
// or else ApplyTimeout from now.
func newProposal(ctx context.Context, a attempt.Attempt) *proposal {
	p := &proposal{queued: make(chan struct{}), done: make(chan struct{})}
	if a.Inherited() {
		p.due = a.Expiry.Earliest()
	} else if deadline, ok := ctx.Deadline(); ok {
		p.due = deadline
	} else {
		p.due = time.Now().Add(ApplyTimeout)
	}
	return p
}

// admit starts to track the command p. It then waits until Raft has queued all overdue commands,
// whose clients may already have received an error. It returns false if p itself is overdue. Once
// admitted, a command does not expire, even if it then waits for a slow disk.
func (q *proposals) admit(p *proposal) bool {
	overdue := q.overdue()
	if !q.track(p) {
		return false
	}
	for _, earlier := range overdue {
		<-earlier.queued // closed within QueueTimeout of that command's admission
	}
	return true
}

func (q *proposals) track(p *proposal) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Until(p.due) <= 0 {
		return false
	}
	if q.pending == nil {
		q.pending = map[*proposal]struct{}{}
	}
	q.pending[p] = struct{}{}
	if p.due.Before(q.noneDueBefore) {
		q.noneDueBefore = p.due
	}
	return true
}

// abandon records that the caller of p is about to report an error. Later commands must then wait
// until p is queued in Raft, so that p cannot overwrite them.
func (q *proposals) abandon(p *proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.due, q.noneDueBefore = time.Time{}, time.Time{}
}

// finish ends the tracking of an admitted command.
func (q *proposals) finish(p *proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.pending, p)
	close(p.done)
}

func (q *proposals) overdue() (found []*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Until(q.noneDueBefore) > 0 {
		return nil
	}
	now := time.Now()
	q.noneDueBefore = now.Add(ApplyTimeout)
	for p := range q.pending {
		if !p.due.After(now) {
			found = append(found, p)
		}
		if p.due.Before(q.noneDueBefore) {
			q.noneDueBefore = p.due
		}
	}
	return found
}

// WaitOverdue waits until Raft has completed the commands whose clients may have received an error.
// The leader calls it before it answers a write that needs no log entry, because one of those
// commands could otherwise undo that write. It returns ErrNotApplied if ctx is done first.
func (n *Node) WaitOverdue(ctx context.Context) error {
	for _, p := range n.proposals.overdue() {
		select {
		case <-p.done:
		case <-ctx.Done():
			return ErrNotApplied
		case <-n.stopping:
			return ErrStopped
		}
	}
	return nil
}
