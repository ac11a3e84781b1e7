package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/internal/attempt"
)

// proposals tracks commands from their admission until Raft completes them, even if their callers
// have gone. A command is overdue once its client may have received an error. Later writes must not
// overtake it.
type proposals struct {
	mu      sync.Mutex
	pending map[*proposal]struct{}
	// noneDueBefore spares the search for overdue commands.
	noneDueBefore time.Time
}

// proposal is a command on its way through Raft.
type proposal struct {
	// due is guarded by the mutex of proposals.
	due time.Time
	// queued is closed when the command has its place in Raft's order or has failed, and done when
	// it is applied or has failed.
	queued, done chan struct{}
}

// newProposal returns a proposal that is due at the attempt's expiry, or else at the deadline of ctx.
func newProposal(ctx context.Context, a *attempt.Attempt) *proposal {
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

// admit starts to track p, and waits until the commands that were overdue before it are queued. It returns
// false if p is overdue itself. A command that is admitted does not expire while it waits for a slow disk.
func (q *proposals) admit(p *proposal) bool {
	overdue := q.overdue()
	if !q.track(p) {
		return false
	}
	for _, earlier := range overdue {
		<-earlier.queued // within QueueTimeout of its admission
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

// abandon makes p overdue, because its caller is about to report an error.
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
// The leader calls it before it answers a write without a log entry, because one of those commands
// could otherwise undo that write. It returns ErrNotApplied if ctx is done first.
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
