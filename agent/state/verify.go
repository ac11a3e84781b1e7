package state

import (
	"errors"

	"github.com/hashicorp/raft"
)

// ErrCorrupt is returned instead of a snapshot if the rows no longer have the state hash. The hash is
// updated only when a row is written, so this shows that memory has changed.
var ErrCorrupt = errors.New("this server's state is corrupt in memory")

// Verify recomputes the state hash from the rows. If it differs, [Machine.Mismatch] reports that until
// the state is replaced. It does not delay the log.
func (m *Machine) Verify() {
	v := m.View()
	have := v.Recount()
	if have == v.sum {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.view.Load().epoch == v.epoch {
		m.mismatch.CompareAndSwap(nil, &Mismatch{Index: v.LogIndex(v.Index), Want: v.sum, Have: have, Corrupt: true})
	}
}

// Rebuild replaces the state with the one that replay produces in an empty machine, from a stored
// snapshot and the log up to an index. The log waits meanwhile. A failure changes nothing.
func (m *Machine) Rebuild(replay func(fsm raft.FSM, through uint64) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, scratch := m.view.Load(), NewMachine()
	through := max(m.applied, old.LogIndex(old.Index))
	scratch.TempFile = m.TempFile
	scratch.Expect(through)
	if err := replay(scratch, through); err != nil {
		return err
	}
	if found := scratch.Mismatch(); found != nil {
		return found
	}
	view := scratch.View()
	if view.Recount() != view.sum {
		return ErrCorrupt
	}
	m.replace(view)
	m.mismatch.Store(nil)
	m.hashes.begin(through)
	m.recent.reset(through)
	return nil
}
