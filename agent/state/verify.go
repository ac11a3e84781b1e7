package state

import (
	"errors"

	"github.com/hashicorp/raft"
)

// ErrCorrupt is the error for a view whose rows no longer match its state hash, and of which no
// snapshot can be written. The hash is updated whenever a command writes a row, so a difference
// shows that a row was modified in memory in some other way.
var ErrCorrupt = errors.New("this server's state is corrupt in memory")

// Verify recomputes the state hash from the rows. If it differs from the stored hash,
// [Machine.Mismatch] reports the difference until the state is replaced. Log entries continue to be
// applied while Verify runs.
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

// Rebuild replaces the state with a state that is rebuilt from this server's disk. The function
// replay must load the stored snapshot into fsm, and apply the log up to the index through. No new
// log entries are applied meanwhile. If Rebuild fails, the state is unchanged.
func (m *Machine) Rebuild(replay func(fsm raft.FSM, through uint64) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, scratch := m.view.Load(), NewMachine()
	through := max(m.applied, old.LogIndex(old.Index))
	scratch.Dir = m.Dir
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
