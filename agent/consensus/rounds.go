package consensus

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/hashicorp/raft"
)

// propose queues a command for a round. If it returns nil, [Node.complete] follows.
func (n *Node) propose(ctx context.Context, p *proposal) error {
	if err := n.stores.disk.Admit(len(p.entry.Data), n.gate.bytesInFlight()); err != nil {
		return err
	}
	if !n.begin() {
		return ErrStopped
	}
	p.late = time.AfterFunc(QueueTimeout, func() {
		if n.proposals.withdraw(p) {
			n.complete(p, nil, errNotAccepted)
		}
	})
	err := n.proposals.admit(ctx, p)
	if err != nil {
		p.late.Stop()
		n.calls.Done()
	}
	return err
}

// submitRounds passes each round to Raft when it is due, and then to the given channel. It returns
// when Raft has been shut down.
func (n *Node) submitRounds(submitted chan<- []*proposal) {
	defer func() {
		close(submitted)
		for _, p := range n.proposals.close() {
			n.complete(p, nil, ErrStopped)
		}
	}()
	due := time.NewTimer(0)
	defer due.Stop()
	// While the disk is busy, commands stay in the queue, from which they can still be withdrawn.
	for n.log.awaitIdle(n.ended) {
		round, wait := n.proposals.next()
		for _, p := range round {
			if p.term == n.raft.CurrentTerm() && n.raft.State() == raft.Leader {
				p.future = n.raft.ApplyLog(p.entry, 0)
			}
		}
		if round != nil {
			submitted <- round
			continue
		}
		if due.Stop(); wait > 0 {
			due.Reset(wait)
		}
		select {
		case <-n.proposals.wake:
		case <-due.C:
		case <-n.ended:
			return
		}
	}
}

// finishRounds waits for the results of each round, and passes them to the callers.
func (n *Node) finishRounds(submitted <-chan []*proposal) {
	for round := range submitted {
		for _, p := range round {
			response, err := n.result(p.future)
			n.complete(p, response, err)
		}
		n.proposals.finish(round)
	}
}

// complete passes the outcome of an admitted command to its caller, and releases the command's
// place in n.gate and n.calls.
func (n *Node) complete(p *proposal, response any, err error) {
	p.late.Stop()
	n.gate.leave(len(p.entry.Data))
	p.response, p.err = response, err
	close(p.done)
	n.calls.Done()
}

// result waits until Raft has completed a command, and returns the state machine's response.
func (n *Node) result(future raft.ApplyFuture) (any, error) {
	if future == nil {
		return nil, ErrNotLeader
	}
	err, known := translateError(n.errorOf(future))
	if !known { // an error that Raft does not define comes from the log store
		if fault := n.Fault(); fault != nil {
			err = fault
		}
		err = fmt.Errorf("%w: %w", ErrStore, err)
	}
	if err != nil {
		return nil, err
	}
	return future.Response(), nil
}

// errorOf waits for the future of a command or barrier, or until Raft is shut down. Raft never
// completes a future that is still queued at that time. The library's futures have a field for that
// case, but the library sets it only for snapshots.
func (n *Node) errorOf(future raft.Future) error {
	if queued := reflect.ValueOf(future); queued.Kind() == reflect.Pointer {
		queued.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(n.ended))
	}
	return future.Error()
}
