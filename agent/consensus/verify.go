package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// verifier lets concurrent callers of Verify share one leadership check with the quorum.
type verifier struct {
	ask func() error // performs one check; see Node.askQuorum

	mu      sync.Mutex
	running bool
	next    *round // the round that starts next, or nil if no caller waits for one
}

// round is one leadership check with the quorum.
type round struct {
	done chan struct{}
	err  error // set before done is closed
}

// Verify confirms with a quorum that this server was still the leader at some time after the call
// began. If it returns nil, this server has every entry that was committed before the call. Callers
// that arrive during a check share the next check.
//
// The errors are ErrNotLeader, ErrNotReady, ErrStopped, and ErrTimeout after VerifyTimeout or when
// ctx is done.
func (n *Node) Verify(ctx context.Context) error {
	if n.isStopping() {
		return ErrStopped
	}
	if !n.isLeader() {
		if !n.stores.healthy() {
			return n.withFault(ErrNotLeader)
		}
		if n.raft.State() == raft.Leader {
			return ErrNotReady
		}
		return ErrNotLeader
	}
	r := n.joinRound()
	timer := time.NewTimer(VerifyTimeout)
	defer timer.Stop()
	select {
	case <-r.done:
		return r.err
	case <-timer.C:
		return n.withFault(fmt.Errorf("%w (waited %v)", ErrTimeout, VerifyTimeout))
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	case <-n.abandoned:
		select {
		case <-r.done: // prefer a result that arrived at the same moment
			return r.err
		default:
			return ErrStopped
		}
	}
}

// joinRound returns the next leadership check with the quorum, which has not started yet, and makes
// sure that a goroutine will run it.
func (n *Node) joinRound() *round {
	v := &n.verifier
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.next == nil {
		v.next = &round{done: make(chan struct{})}
	}
	r := v.next
	if v.running {
		return r
	}
	if !n.begin() {
		v.next = nil
		r.err = ErrStopped
		close(r.done)
		return r
	}
	v.running = true
	go func() {
		defer n.calls.Done()
		n.runRounds()
	}()
	return r
}

// runRounds runs one leadership check after another until no caller is waiting.
func (n *Node) runRounds() {
	v := &n.verifier
	for {
		v.mu.Lock()
		r := v.next
		v.next = nil
		v.running = r != nil
		v.mu.Unlock()
		if r == nil {
			return
		}
		r.err = v.ask()
		close(r.done)
	}
}

// askQuorum confirms this server's leadership with a quorum once. It changes no state, so its
// errors never match ErrUncertain.
//
// Raft's VerifyLeader sends heartbeats immediately, but it also counts responses to earlier
// heartbeats, which do not prove that the server is still the leader. askQuorum therefore ignores
// Raft's result, and counts only responses to heartbeats that were sent in this round or later.
func (n *Node) askQuorum() error {
	led, _ := n.currentLeaderTerm()
	if led == nil {
		return ErrNotLeader
	}
	round := n.lease.round.Add(1)
	n.raft.VerifyLeader()
	switch {
	case n.lease.waitConfirmed(led.number, round, led.ctx.Done()):
		return nil
	case n.isStopping():
		return ErrStopped
	}
	return ErrNotLeader
}
