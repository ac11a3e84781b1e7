package consensus

import (
	"context"
	"time"
)

// WhilePaused calls f on the leader after all accepted commands are applied, and makes new commands
// wait until f returns. f can therefore restore a copy of the current state without losing a write.
func (n *Node) WhilePaused(ctx context.Context, f func() error) error {
	n.gate.close()
	defer n.gate.open()
	for deadline := time.Now().Add(QueueTimeout); !n.gate.empty(); {
		if time.Now().After(deadline) {
			return ErrBusy
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(catchUpPause):
		}
	}
	err := n.await(ctx, ApplyTimeout, func() error {
		err, _ := translateError(n.raft.Barrier(QueueTimeout).Error())
		return err
	})
	if err != nil {
		return n.withFault(err)
	}
	return f()
}
