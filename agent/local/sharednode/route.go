package sharednode

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// changeInstance applies a change to the instance with the given ID wherever it is registered. It
// calls onOwn for this server's own node, onShared for the shared node, or both.
//
// If each node has a different instance with this ID, the shared instance gets the change. If this
// server does not know the ID, the change also goes to the shared node. This server's state may
// lag, so only the leader can tell that the instance does not exist.
func (m *Member) changeInstance(ctx context.Context, id string, onOwn func() error, onShared func(node string) error) error {
	there := m.SharedInstance(id)
	if m.cfg.Settings.SharedNode() == "" || (there == nil && m.cfg.Own.FileService(id)) {
		return onOwn()
	}
	node := m.cfg.Settings.SharedNode()
	switch own := m.cfg.Own.ClientService(id); {
	case node == "":
		return onOwn()
	case own == nil || (there != nil && !shared.SameInstance(there, &own.Service)):
		return onShared(node)
	}
	// This server has its own copy of the registration, so apply the change to both nodes. The copy
	// exists for one of three reasons: it has not moved to the shared node yet, the outcome of its
	// move is unknown, or it duplicates a shared instance.
	unlock, err := m.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	ownErr := onOwn()
	// Unlock the instance before the write to the shared node, so that later TTL updates do not
	// have to wait for a leader. That is safe: if the instance's move to the shared node starts
	// now, it already includes the change.
	unlock()
	if err = onShared(node); mvcc.CodeOf(err) == mvcc.Unknown || (err == nil && mvcc.CodeOf(ownErr) != mvcc.Unknown) {
		return ownErr
	}
	return err
}

// changeCheck is like changeInstance, but for the check with the given ID.
func (m *Member) changeCheck(ctx context.Context, id string, onOwn func() error, onShared func(node string) error) error {
	owner := "" // an empty ID sends the change to the shared node
	if own := m.cfg.Own.Check(id); own != nil {
		switch there := m.view().SharedCheck(m.cfg.Settings.SharedNode(), id); {
		case there == nil && (own.ServiceID == "" || m.cfg.Own.FileService(own.ServiceID) || m.SharedInstance(own.ServiceID) != nil):
			return onOwn()
		case there == nil || there.ServiceID == own.ServiceID:
			owner = own.ServiceID
		}
	}
	return m.changeInstance(ctx, owner, onOwn, onShared)
}

// instanceLocks has one lock for each instance ID, which keeps changes to an instance from
// overlapping with its move to the shared node. Unlike with a mutex, waiting for a lock can be
// canceled through a context.
type instanceLocks struct{ held sync.Map }

func (l *instanceLocks) lock(ctx context.Context, id string) (unlock func(), err error) {
	released := make(chan struct{})
	for {
		holder, held := l.held.LoadOrStore(id, released)
		if !held {
			return func() { l.held.Delete(id); close(released) }, nil
		}
		select {
		case <-holder.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
