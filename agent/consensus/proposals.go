package consensus

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// proposals is the queue of commands from their admission until Raft completes them, even if their
// callers have stopped waiting. Commands enter the log in the order of their admission, so a command
// whose client has received an error cannot overwrite a later write.
//
// Most of a write's cost is a sync on each server and the messages between them. The queue therefore
// releases commands in rounds, which share that cost. Each command keeps its own log entry.
type proposals struct {
	wake chan struct{} // receives a value when the next round may be due

	mu sync.Mutex
	// Both lists begin with the oldest command. Raft has never seen the waiting commands.
	submitted, waiting []*proposal
	rounds             int       // the number of rounds in submitted
	began              time.Time // when the last round began
	closed             bool
}

func newProposals() *proposals { return &proposals{wake: make(chan struct{}, 1)} }

// proposal is a command on its way through Raft.
type proposal struct {
	entry raft.Log
	term  uint64 // the only term in which the entry may be appended
	// due is the time from which the command's client may have received an error, which makes the
	// command overdue. It is guarded by proposals.mu.
	due time.Time

	late     *time.Timer      // withdraws the command after QueueTimeout
	future   raft.ApplyFuture // nil if the command was not passed to Raft
	done     chan struct{}    // closed once response and err are set
	response any
	err      error
}

// newProposal returns a proposal for a command, with the time at which the command's client may
// give up. That time is the expiry of a if another agent has set one, or else the deadline of ctx,
// or else ApplyTimeout from now.
func newProposal(ctx context.Context, a attempt.Attempt) *proposal {
	p := &proposal{done: make(chan struct{})}
	if a.Inherited() {
		p.due = a.Expiry.Earliest()
	} else if deadline, ok := ctx.Deadline(); ok {
		p.due = deadline
	} else {
		p.due = time.Now().Add(ApplyTimeout)
	}
	return p
}

// admit fixes the place of p in the log. It refuses a command that is overdue, or whose caller has
// gone, because the client may already have sent a later write. Once admitted, a command does not
// expire, even if it then waits for a slow disk.
func (q *proposals) admit(ctx context.Context, p *proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return ErrStopped
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case time.Until(p.due) <= 0:
		return mvcc.ErrExpired
	}
	if q.waiting = append(q.waiting, p); len(q.waiting) == 1 || len(q.waiting) == maxRound {
		q.notify()
	}
	return nil
}

func (q *proposals) notify() { loop.Wake(q.wake) }

// next returns the commands of the next round. If that round is not due yet, next returns how long
// to wait for it at most, or zero if no command waits.
func (q *proposals) next() (round []*proposal, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return nil, 0
	}
	if wait = maxRoundWait - time.Since(q.began); wait > 0 && q.rounds >= eagerRounds && len(q.waiting) < maxRound {
		return nil, wait
	}
	round = slices.Clone(q.waiting[:min(len(q.waiting), maxRound)])
	q.submitted, q.waiting = append(q.submitted, round...), slices.Delete(q.waiting, 0, len(round))
	q.rounds, q.began = q.rounds+1, time.Now()
	return round, 0
}

// finish removes the oldest round.
func (q *proposals) finish(round []*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.submitted = slices.Delete(q.submitted, 0, len(round))
	if q.rounds--; len(q.waiting) > 0 {
		q.notify()
	}
}

// withdraw removes p, and reports whether it did. That is possible only while p waits for a round.
func (q *proposals) withdraw(p *proposal) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.Index(q.waiting, p)
	if at >= 0 {
		q.waiting = slices.Delete(q.waiting, at, at+1)
	}
	return at >= 0
}

// close ends the admission of commands, and withdraws and returns those that wait.
func (q *proposals) close() (withdrawn []*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	withdrawn, q.waiting, q.closed = q.waiting, nil, true
	return withdrawn
}

// abandon records that the caller of p is about to report an error, which makes p overdue.
func (q *proposals) abandon(p *proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.due = time.Time{}
}

// pending returns all commands in the queue.
func (q *proposals) pending() []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Concat(q.submitted, q.waiting)
}

// overdue returns the commands in the queue whose clients may have received an error.
func (q *proposals) overdue() (found []*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, list := range [][]*proposal{q.submitted, q.waiting} {
		for _, p := range list {
			if !p.due.After(now) {
				found = append(found, p)
			}
		}
	}
	return found
}

// WaitOverdue waits until Raft has completed the commands whose clients may have received an error.
// The leader calls it before it answers a write that needs no log entry, because one of those
// commands could otherwise undo that write. It returns ErrNotApplied if ctx is done first.
func (n *Node) WaitOverdue(ctx context.Context) error { return n.waitFor(ctx, n.proposals.overdue()) }

// waitFor waits until commands are complete. It must wait for each one, because a withdrawn command
// completes before older ones.
func (n *Node) waitFor(ctx context.Context, commands []*proposal) error {
	for _, p := range commands {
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
