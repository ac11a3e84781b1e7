package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// AddVoter adds a server to the configuration, or gives it its vote. Only the
// leader can; the errors are those of Apply, or say why the configuration that
// would follow is not possible.
func (n *Node) AddVoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot add server %q: %w", id, err)
	}
	return nil
}

// AddNonvoter adds a server to the configuration that follows and does not vote.
// One that votes goes on to do so. The errors are those of AddVoter.
func (n *Node) AddNonvoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot add server %q as a non-voter: %w", id, err)
	}
	return nil
}

// DemoteVoter takes a server's vote away; it goes on to follow. The errors are
// those of AddVoter.
func (n *Node) DemoteVoter(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.DemoteVoter(raft.ServerID(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot demote server %q: %w", id, err)
	}
	return nil
}

// RemoveServer takes a server out of the configuration; one that is not in it
// stays out. Only the leader can; the errors are those of AddVoter.
func (n *Node) RemoveServer(ctx context.Context, id string) error {
	err := n.reconfigure(ctx, func() raft.Future {
		return n.raft.RemoveServer(raft.ServerID(id), 0, QueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("cannot remove server %q: %w", id, err)
	}
	return nil
}

// reconfigure changes the configuration and waits until that is committed.
func (n *Node) reconfigure(ctx context.Context, change func() raft.Future) error {
	return n.await(ctx, ApplyTimeout, func() error {
		if err := n.Full(); err != nil {
			return err
		}
		changed := make(chan error, 1)
		go func() { changed <- change().Error() }()
		err, _ := translateError(n.waitForChange(changed))
		n.lease.refresh(n.raft.CurrentTerm()) // the quorum is another
		return err
	})
}

// waitForChange waits for a change, and puts something more into the log while that
// takes long. A new voter may have confirmed the entry of the change a moment
// before Raft counted it among the voters; it is not asked again, and its word
// would be missed until there is another entry.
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
					_ = n.raft.Barrier(QueueTimeout).Error()
				}()
			}
		}
	}
}
