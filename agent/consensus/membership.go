package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// AddVoter adds a server to the configuration as a voter, or promotes a non-voter. It works only on
// the leader. It returns the same errors as [Node.Apply], or an error that says why the new
// configuration is invalid. If the server started without Raft state, the caller must admit it
// first; see [Node.Admit].
//
// Raft commits the change with the quorum of the previous configuration. Adding an unreachable
// server as the second voter therefore succeeds, and leaves the cluster without a quorum.
func (n *Node) AddVoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		n.lease.recordPromotion(n.raft.CurrentTerm(), id)
		return n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot add server %q: %w", id, err)
	}
	return nil
}

// AddNonvoter adds a server that replicates the log but does not vote. If the server is already a
// voter, it remains a voter. The errors are those of [Node.AddVoter].
func (n *Node) AddNonvoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot add server %q as a non-voter: %w", id, err)
	}
	return nil
}

// DemoteVoter turns a voter into a non-voter, which still replicates the log. The errors are those
// of [Node.AddVoter].
func (n *Node) DemoteVoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.DemoteVoter(raft.ServerID(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot demote server %q: %w", id, err)
	}
	return nil
}

// RemoveServer removes a server from the configuration. It is not an error if the server is not a
// member. It works only on the leader, and its errors are those of [Node.AddVoter].
func (n *Node) RemoveServer(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.RemoveServer(raft.ServerID(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot remove server %q: %w", id, err)
	}
	return nil
}

// reconfigure changes the Raft configuration and waits until the change is committed.
func (n *Node) reconfigure(ctx context.Context, change func() raft.Future) error {
	return n.await(ctx, ApplyTimeout, func() error {
		if err := n.Full(); err != nil {
			return err
		}
		changed := make(chan error, 1)
		go func() { changed <- change().Error() }()
		err, _ := translateError(n.waitForChange(changed))
		n.lease.refresh(n.raft.CurrentTerm()) // the set of voters may have changed
		return err
	})
}

// waitForChange waits for the result of a membership change, and periodically appends a barrier
// until that result arrives. A new voter can acknowledge the configuration entry just before Raft
// counts it as a voter. Raft does not ask that server again, so the change could stay uncommitted
// until another entry is appended.
func (n *Node) waitForChange(changed <-chan error) error {
	again := time.NewTicker(changeBarrierInterval)
	defer again.Stop()
	for {
		select {
		case err := <-changed:
			return err
		case <-n.abandoned: // Raft may never complete the change
			return raft.ErrRaftShutdown
		case <-again.C:
			if n.begin() {
				go func() {
					defer n.calls.Done()
					_ = n.errorOf(n.raft.Barrier(QueueTimeout))
				}()
			}
		}
	}
}

// Voters returns the IDs of the voters among peers, in the same order.
func Voters(peers []Peer) (ids []string) {
	for _, p := range peers {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	return ids
}
