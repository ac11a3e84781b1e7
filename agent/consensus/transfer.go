package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// ErrNoFollower means that no other server is able to take over the leadership.
var ErrNoFollower = errors.New("no other server can take over: no other voter has responded recently")

// TransferError reports why the transfer of leadership to a server failed.
type TransferError struct {
	// ID is the node ID of the transfer's target.
	ID string
	// Err completes a sentence about the server, as in "is not a voter".
	Err error
}

// Error names the server by its ID.
func (e *TransferError) Error() string { return fmt.Sprintf("server %q %v", e.ID, e.Err) }

// Unwrap returns the reason.
func (e *TransferError) Unwrap() error { return e.Err }

// TransferLeadership transfers leadership to the server with the given ID. If id is empty, it
// chooses the responsive voter with the most complete log. It returns when this server is no longer
// the leader. The target is then the most likely next leader, but that is not guaranteed. If the
// transfer to a chosen server fails, the error is a [TransferError].
//
// If the target does not respond, or does not catch up within catchUpLimit, this server remains the
// leader. Writes wait during the transfer, and fail with ErrNotLeader once the target is told to
// start its election. If the target fails after that, this server steps down so that a new election
// takes place.
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	if n.raft.State() != raft.Leader {
		return n.withFault(ErrNotLeader)
	}
	err := n.await(ctx, ApplyTimeout, func() error {
		select {
		case n.transferring <- struct{}{}:
			defer func() { <-n.transferring }()
		case <-ctx.Done():
			return ctx.Err()
		}
		targets := []string{id}
		if id == "" {
			targets = n.successors()
		}
		err := ErrNoFollower
		for _, target := range targets[:min(len(targets), transferTries)] {
			if err = n.transferTo(target); err == nil || n.raft.State() != raft.Leader || ctx.Err() != nil {
				break
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot transfer leadership: %w", err)
	}
	return nil
}

// successors returns the IDs of the voters that have their Raft state, and have responded within
// the election timeout. Those with the most complete log come first.
func (n *Node) successors() []string {
	known := n.FollowerProgress()
	var ids []string
	for id, p := range known {
		if p.Voter && !p.Uninitialized && p.LastContact >= 0 && p.LastContact < n.cfg.timeout() {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(-cmp.Compare(known[a].Match, known[b].Match), cmp.Compare(a, b))
	})
	return ids
}

// transferTo transfers leadership to one server.
//
// It does not use Raft's own transfer. That waits without a timeout for the replication to the
// target, and rejects all writes in the meantime. That causes an outage if the target is dead.
// transferTo instead waits for the target to catch up while writes continue. Only then does it
// pause writes, check the target again, and tell the target to start an election.
func (n *Node) transferTo(id string) error {
	term := n.raft.CurrentTerm()
	if n.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	err := n.checkSuccessor(id)
	if err == nil {
		err = n.waitCaughtUp(id, term, func() bool { return true })
	}
	if err == nil {
		n.gate.close()
		defer n.gate.open()
		err = n.waitCaughtUp(id, term, n.gate.empty)
	}
	if err == nil {
		err = n.yieldTo(id, term)
	}
	if err != nil {
		return &TransferError{ID: id, Err: err}
	}
	return nil
}

// checkSuccessor returns an error unless id is another voter in the Raft configuration.
func (n *Node) checkSuccessor(id string) error {
	for _, member := range n.members() {
		switch {
		case member.ID != id:
		case member.Self:
			return errors.New("is already the leader")
		case !member.Voter:
			return errors.New("is not a voter")
		default:
			return nil
		}
	}
	return errors.New("is not part of the cluster")
}

// waitCaughtUp waits up to catchUpLimit until a server has the leader's whole log and, at the same
// time, settled returns true. It queries the server directly, which also shows that the server
// responds and that its disk does not hang.
func (n *Node) waitCaughtUp(id string, term uint64, settled func() bool) error {
	for began := n.clock(); ; time.Sleep(catchUpPause) {
		still := settled()
		last := n.raft.LastIndex()
		has, err := n.transport.hasEntry(id, term, last)
		switch {
		case err != nil:
			return err
		case has >= last && still:
			return nil
		case n.clock()-began < catchUpLimit:
		case has < last:
			return fmt.Errorf("has not caught up within %v: it has the log up to entry %d of %d", catchUpLimit, has, last)
		default:
			return fmt.Errorf("cannot take over now: pending writes did not finish within %v", catchUpLimit)
		}
	}
}

// yieldTo tells a server to start an election, and waits until this server is no longer the leader.
// If the request may have arrived but the target does not take over in time, this server steps
// down. That forces a new term, in which the target rejects a delayed request.
func (n *Node) yieldTo(id string, term uint64) error {
	// Give up the lease first. The target's election overrides the voters' promises to this leader,
	// so the target may become leader without this server's knowledge.
	n.lease.suspend(term)
	// Fail the waiting writes now, so that their senders learn that they had no effect. The
	// election can take longer than a sender waits for the response of a former leader.
	resume := n.gate.reject()
	defer resume()
	timeout := n.cfg.timeout()
	_, err := within(timeout, func() (any, error) { return nil, n.transport.sendTimeoutNow(id, term) })
	if _, unreached := errors.AsType[*dialError](err); unreached || (err != nil && strings.HasPrefix(err.Error(), transferRefused)) {
		n.lease.resume(term)
		return fmt.Errorf("did not accept leadership: %w", err)
	}
	if err == nil && n.waitStepDown(term, timeout) {
		return nil
	}
	n.transport.forgetLeader(term)
	if err == nil {
		err = fmt.Errorf("it was not elected within %v", timeout)
	}
	return fmt.Errorf("failed to become the leader: %w; this server has stepped down to allow a new election", err)
}

// waitStepDown waits until this server is no longer the leader of term. It returns false if that
// takes longer than limit.
func (n *Node) waitStepDown(term uint64, limit time.Duration) bool {
	late := time.NewTimer(limit)
	defer late.Stop()
	for {
		_, changed := n.currentLeaderTerm()
		if n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term {
			return true
		}
		select {
		case <-changed:
		case <-late.C:
			return false
		}
	}
}

// within returns the results of call, or an error if call takes longer than limit. After a timeout,
// call keeps running in the background until its own deadline ends it.
func within[T any](limit time.Duration, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call()
		done <- result{value, err}
	}()
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case r := <-done:
		return r.value, r.err
	case <-late.C:
		var none T
		return none, fmt.Errorf("timeout after %v", limit)
	}
}
