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

// ErrNoFollower says that there is no server that could lead instead of this
// one.
var ErrNoFollower = errors.New("no other server can take over: no other voter has responded recently")

// TransferError says why a server did not take leadership over.
type TransferError struct {
	// ID is the server's.
	ID string
	// Err completes a sentence about the server, as in "is not a voter".
	Err error
}

// Error names the server by its ID.
func (e *TransferError) Error() string { return fmt.Sprintf("server %q %v", e.ID, e.Err) }

// Unwrap returns the reason.
func (e *TransferError) Unwrap() error { return e.Err }

// TransferLeadership hands leadership over to a server, or, if the ID is empty,
// to the voter that is best prepared. It returns when this server no longer
// leads; who was asked to is most likely to lead next. If a server was asked in vain,
// the error is a [TransferError].
//
// A server that does not answer, or does not catch up within catchUpLimit, is
// refused, and this server leads on. Meanwhile writes wait; they fail with ErrNotLeader
// once the server is told to take over. If it fails after that, this server steps down,
// and another is elected.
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

// successors returns the voters that could take over, the best first: those that
// have answered lately, by how much of the log they have.
func (n *Node) successors() []string {
	known := n.FollowerProgress()
	var ids []string
	for id, p := range known {
		if p.Voter && !p.Fresh && p.LastContact >= 0 && p.LastContact < n.cfg.timeout() {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(-cmp.Compare(known[a].Match, known[b].Match), cmp.Compare(a, b))
	})
	return ids
}

// transferTo hands leadership over to one server.
//
// Raft has a call for that, which is not used: it waits without a limit for its
// own replication to the server, and refuses all writes until that answers.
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

// checkSuccessor says why a server cannot take over, whatever its state is.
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

// waitCaughtUp waits until a server has the whole log, and the log is settled. The
// server is asked for it, so it also answers, and its disk does not hang.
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

// yieldTo tells a server to take over, and waits until it does. If nobody knows
// whether it was told, this server steps down, since in another term the message
// is refused.
func (n *Node) yieldTo(id string, term uint64) error {
	// From the moment that it is told, the other may lead without this server's
	// knowledge: the election skips the check for a living leader.
	n.lease.suspend(term)
	// Waiting writes fail before the election, which can outlast their senders' wait for a former leader.
	resume := n.gate.reject()
	defer resume()
	timeout := n.cfg.timeout()
	_, err := within(timeout, func() (any, error) { return nil, n.transport.sendTimeoutNow(id, term) })
	var unreached *dialError
	if errors.As(err, &unreached) || (err != nil && strings.HasPrefix(err.Error(), transferRefused)) {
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

// waitStepDown waits until this server does not lead a term any more, and reports
// whether that came to pass within a time.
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

// within returns what a call returns, or an error if that takes longer than a
// limit. The call goes on until its own deadline ends it.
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
