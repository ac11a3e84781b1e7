package state

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Machine is the Raft state machine (a raft.BatchingFSM), which applies the commands in the log.
// Readers get an immutable [View] from it, which they can use for as long as they like without a
// lock.
type Machine struct {
	// OnHalt is called once, with the reason, when the machine halts at an entry that it cannot
	// decode; see [Machine.Halted]. It must return quickly. Set it before any entry is applied. If
	// it is nil, the machine panics instead.
	OnHalt func(error)

	// Metrics records how long each command takes to apply. It is nil in a temporary machine, such as
	// one that verifies a snapshot. Set it before any entry is applied.
	Metrics interface {
		Applied(cmd any, began time.Time)
	}

	// Dir creates the temporary file for the parts of an uploaded snapshot. If it is nil, the parts
	// stay in memory. Set it before any entry is applied.
	Dir interface{ TempFile() (*os.File, error) }

	// Retired, if it is not nil, receives the estimated size of the rows that commands have just
	// replaced or deleted. Older views may still keep those rows in memory. It must return quickly.
	// Set it before any entry is applied.
	Retired func(bytes int64)

	spiller  spiller
	view     atomic.Pointer[View]
	halted   atomic.Bool
	mismatch atomic.Pointer[Mismatch]
	sighting atomic.Pointer[clusterSighting]
	history  History
	recent   recentResults
	// logVersion is the highest protocol version of the commands applied since the start.
	logVersion atomic.Int64

	// mu is held by any goroutine that replaces the view, such as in ApplyBatch or Adopt. It guards
	// the fields below.
	mu           sync.Mutex
	rows         *rowEncoder
	body         *decoder
	hashes       hashRing
	applied      uint64 // index of the last applied entry; zero after Restore
	shareThrough uint64 // last index that may share a transaction; see Expect

	znodeObserver ZnodeObserver
}

var _ raft.BatchingFSM = (*Machine)(nil)

// NewMachine returns a machine that has applied nothing yet.
func NewMachine() *Machine {
	m := &Machine{rows: newRowEncoder(), body: newReplayer(), hashes: hashRing{limit: maxHashes}}
	v := newView()
	v.derived = new(derived)
	v.history = &m.history
	m.view.Store(v)
	m.history.reset(v)
	m.hashes.reset(v)
	return m
}

// View returns the current state.
func (m *Machine) View() *View { return m.view.Load() }

// History returns the machine's history of recent views.
func (m *Machine) History() *History { return &m.history }

// Snapshot captures the newest view. It fails on a halted machine, because Raft would then discard entries that the view lacks.
func (m *Machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.Halted() {
		return nil, errors.New("this server has stopped applying its log")
	}
	return snapshot{m, m.View()}, nil
}

// Restore replaces the state with a Raft snapshot, and wakes all watchers.
func (m *Machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	view, err := readSnapshot(r, readOptions{spill: m.spill})
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replace(view)
	m.mismatch.Store(nil)
	m.applied = 0
	m.recent.reset(view.LogIndex(view.Index)) // any later entries in the snapshot had no effect
	return nil
}

// replace installs view as the first view of a new epoch. It resets the history and the retained
// hashes, and wakes all watchers of the old state. The caller must hold m.mu.
func (m *Machine) replace(view *View) {
	old := m.view.Load()
	view.epoch, view.history, view.epochEnded = old.epoch+1, &m.history, make(chan struct{})
	view.derived = new(derived)
	m.noteCluster(view)
	m.view.Store(view)
	m.history.reset(view)
	m.hashes.reset(view)
	close(old.epochEnded)
	if m.Retired != nil {
		m.Retired(old.Bytes())
	}
	if m.znodeObserver != nil {
		m.znodeObserver.Replaced(view.Znodes)
	}
}

// snapshot implements raft.FSMSnapshot for a view.
type snapshot struct {
	machine *Machine
	view    *View
}

// Persist writes the view to the sink.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := WriteSnapshot(sink, s.view); err != nil {
		if errors.Is(err, ErrCorrupt) {
			s.machine.Verify()
		}
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release does nothing, because the garbage collector frees the view.
func (s snapshot) Release() {}

// Recount recomputes the state hash from all rows.
func (v *View) Recount() mvcc.Hash {
	var sum mvcc.Hash
	rows := newRowEncoder()
	var buf []byte
	v.Rows(func(row any) bool {
		buf = rows.append(buf[:0], row)
		sum = sum.Add(mvcc.HashRow(buf))
		return true
	})
	return sum
}

// HasPredecessor reports whether the cluster was created by a recovery of another cluster.
func (m *Machine) HasPredecessor() bool { return m.View().Predecessor() != "" }

// CA returns [View.CA] of the newest view.
func (m *Machine) CA() (certificate, key []byte) { return m.View().CA() }

// IsLocalToken reports whether a secret belongs to an ACL token that is valid only in this datacenter.
func (m *Machine) IsLocalToken(secret string) bool { return m.View().ACL.IsLocal(acl.Secret(secret)) }
