package zookeeper

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/kv/znode"
)

// renewal holds the state of one connection's session renewals.
type renewal struct {
	// queued is true while the connection waits for the renewer's next request to the leader.
	queued atomic.Bool
	// unanswered is true from the sending of a renewal until the leader has responded to one.
	unanswered atomic.Bool
	// acknowledged is the send time of the last renewal that the leader accepted.
	acknowledged atomic.Pointer[time.Time]
}

// age returns how long ago the last renewal that the leader accepted was sent.
func (r *renewal) age() time.Duration { return time.Since(*r.acknowledged.Load()) }

// pending reports whether a renewal is waiting to be sent, or for the leader's response.
func (r *renewal) pending() bool { return r.queued.Load() || r.unanswered.Load() }

// renewer keeps the sessions of active clients alive. In each round, it sends the leader one
// request that renews the sessions of all connections whose clients have been active since
// the previous round.
type renewer struct {
	store Store
	// wake starts a round. A round first waits for more connections to join it, and urgent ends
	// that wait early.
	wake, urgent chan struct{}

	mu    sync.Mutex
	queue []*conn
	// done is closed and replaced at the end of each round.
	done chan struct{}
}

func newRenewer(store Store) *renewer {
	return &renewer{store: store, wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1), done: make(chan struct{})}
}

// schedule schedules a renewal of c's session, which is sent within [znode.RenewInterval].
func (r *renewer) schedule(c *conn) {
	if c.renewal.queued.Swap(true) {
		return
	}
	r.mu.Lock()
	r.queue = append(r.queue, c)
	r.mu.Unlock()
	loop.Wake(r.wake)
}

// confirm waits until the leader has accepted a renewal sent within the last quarter of the
// session's timeout.
func (r *renewer) confirm(c *conn) error {
	recent := func() bool { return c.renewal.age() <= c.timeout/4 }
	if recent() {
		return nil
	}
	late := time.After(c.leaderTimeout())
	for {
		r.mu.Lock()
		done := r.done
		r.mu.Unlock()
		if recent() {
			return nil
		}
		r.schedule(c)
		loop.Wake(r.urgent)
		select {
		case <-done:
		case <-late:
			return fmt.Errorf("no leader renewed the session within %v", c.leaderTimeout().Round(time.Millisecond))
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	}
}

func (r *renewer) run(ctx context.Context) {
	urgent := r.urgent
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		select {
		case <-urgent:
		case <-time.After(znode.RenewInterval):
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		round := r.queue
		r.queue = nil
		r.mu.Unlock()
		if urgent = r.urgent; len(round) > 0 && !r.renew(ctx, round) {
			urgent = nil // after a failure, wait the full interval before retrying
		}
		r.mu.Lock()
		close(r.done)
		r.done = make(chan struct{})
		r.mu.Unlock()
	}
}

// renew asks the leader to renew the sessions of the given connections, and reports whether the
// leader responded. If it did not, the connections that are still open are queued for the next
// round.
func (r *renewer) renew(ctx context.Context, round []*conn) bool {
	refs := make([]znode.SessionRef, len(round))
	for i, c := range round {
		c.renewal.unanswered.Store(true)
		c.renewal.queued.Store(false)
		refs[i] = c.session
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	sent := time.Now()
	renewed, err := r.store.Renew(ctx, &znode.Renew{Sessions: refs})
	if err != nil {
		for _, c := range round {
			if c.ctx.Err() == nil {
				r.schedule(c)
			}
		}
		return false
	}
	refused := map[znode.SessionRef]bool{}
	for _, ref := range renewed.Refused {
		refused[ref] = true
	}
	for _, c := range round {
		if refused[c.session] {
			c.epochEnded()
		} else {
			c.renewal.acknowledged.Store(&sent)
		}
		c.renewal.unanswered.Store(false)
	}
	return true
}
