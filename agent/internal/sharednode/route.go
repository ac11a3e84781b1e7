package sharednode

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// changeInstance changes an instance where it is registered: on this server's own node, on the shared node, or on both.
// Shared IDs take precedence, and only the leader decides that an ID is unknown.
func (m *Member) changeInstance(ctx context.Context, id string, onOwn func() error, onShared func(node string) error) error {
	there := m.SharedInstance(id)
	if m.cfg.Node() == "" || (there == nil && m.cfg.Own.FileService(id)) {
		return onOwn()
	}
	node, err := m.node(ctx)
	switch own := m.cfg.Own.ClientService(id); {
	case err != nil:
		return err
	case node == "":
		return onOwn()
	case own == nil || (there != nil && !shared.SameInstance(there, &own.Service)):
		return onShared(node)
	}
	// The registration has not moved yet, or its move has an unknown outcome, or it is a duplicate.
	unlock, err := m.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	ownErr := onOwn()
	unlock() // a later move carries the change, and later reports must not wait for a leader
	if err = onShared(node); mvcc.CodeOf(err) == mvcc.Unknown || (err == nil && mvcc.CodeOf(ownErr) != mvcc.Unknown) {
		return ownErr
	}
	return err
}

// changeCheck is like changeInstance for a check.
func (m *Member) changeCheck(ctx context.Context, id string, onOwn func() error, onShared func(node string) error) error {
	owner := "" // no instance has this ID, so the request goes to the shared node
	if own := m.cfg.Own.Check(id); own != nil {
		switch there := m.view().SharedCheck(m.cfg.Node(), id); {
		case there == nil && (own.ServiceID == "" || m.cfg.Own.FileService(own.ServiceID) || m.SharedInstance(own.ServiceID) != nil):
			return onOwn()
		case there == nil || there.ServiceID == own.ServiceID:
			owner = own.ServiceID
		}
	}
	return m.changeInstance(ctx, owner, onOwn, onShared)
}

// instanceLocks keeps the changes of an instance from overlapping with its move. Waiting for one can be canceled.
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
