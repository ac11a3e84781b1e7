package state

import (
	"errors"
	"hash/maphash"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Machine applies the log: it is the state machine of Raft (raft.BatchingFSM).
// Its readers hold a [View] for as long as they like and take no lock.
type Machine struct {
	// OnMismatch is called when this server's state turns out not to be what the
	// server that proposed a [CheckHash] has: once, until the state is replaced. It
	// runs while the log waits and must be quick. It is set before the log runs.
	OnMismatch func(index uint64, want, have mvcc.Sum)

	// OnHalt is called once, with the reason for which the machine has [Machine.Halted]. It must be quick.
	// It is set before the log runs. If it is nil, the machine panics instead.
	OnHalt func(error)

	// Measure notes that a command was applied, and when that began. It is set before the log
	// runs, or nil.
	Measure func(cmd any, began time.Time)

	// TempFile creates a file for the parts of a restore. If it is nil, they stay in memory. It is set
	// before the log runs.
	TempFile func() (*os.File, error)

	// Retired receives the estimated bytes of rows that the log has replaced or deleted, which older
	// views may keep in memory. It must be quick. It is set before the log runs, or nil.
	Retired func(bytes int64)

	spiller  spiller
	view     atomic.Pointer[View]
	halted   atomic.Bool
	mismatch atomic.Pointer[Mismatch]
	sighting atomic.Pointer[clusterSighting]
	history  History
	recent   recentResults
	deleted  deletedTokens
	// logVersion is the highest protocol version of the commands applied since the start.
	logVersion atomic.Int64

	// For whoever replaces the view: the goroutine that applies, and Adopt.
	mu           sync.Mutex
	rows         *rowEncoder
	body         *decoder
	hashes       hashRing
	applied      uint64 // the index of the last log entry, zero after a restore
	shareThrough uint64 // the last index that the history will not reach back to, see Expect

	znodeObserver ZnodeObserver
}

var _ raft.BatchingFSM = (*Machine)(nil)

// NewMachine returns a machine that has applied nothing yet.
func NewMachine() *Machine {
	m := &Machine{rows: newRowEncoder(), body: newReplayer(), hashes: hashRing{limit: maxHashes}, deleted: deletedTokens{seed: maphash.MakeSeed()}}
	v := newView()
	v.derived = new(derived)
	v.history = &m.history
	m.view.Store(v)
	m.history.reset(v)
	m.hashes.reset(v)
	return m
}

// View is the newest view.
func (m *Machine) View() *View { return m.view.Load() }

// History is the memory of the last views.
func (m *Machine) History() *History { return &m.history }

// Snapshot captures the newest view. It fails on a halted machine, because Raft would then discard entries that the view lacks.
func (m *Machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.Halted() {
		return nil, errors.New("this server has stopped applying its log")
	}
	return snapshot{m, m.View()}, nil
}

// Restore replaces the state by that of a snapshot. All who wait are woken.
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
	m.recent.reset(view.LogIndex(view.Index)) // the snapshot's later entries had no effect
	return nil
}

// replace puts a view in place of the whole line of views. All who wait on the
// old one are woken. The lock is held.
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

// snapshot is a view on its way to a snapshot store.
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

// Release does nothing: the view lives as long as somebody holds it.
func (s snapshot) Release() {}

// Replay returns the view that a list of steps makes of v. It is how a history
// is checked: the result has the rows and the hash of the last step's view.
// The history omits the etcd and ZooKeeper stores, so compare [View.Recount] if they are in use.
func (v *View) Replay(steps []Record) *View {
	rows := newRowEncoder()
	for _, r := range steps {
		tx := v.begin(rows, r.View.Index, r.View.At)
		for _, c := range r.Changes {
			tx.load(c.Before, c.After)
		}
		v = tx.commit()
	}
	return v
}

// Recount returns the state hash, taken anew from every row.
func (v *View) Recount() mvcc.Sum {
	var sum mvcc.Sum
	rows := newRowEncoder()
	var buf []byte
	v.Rows(func(row any) bool {
		buf = rows.append(buf[:0], row)
		sum = sum.Add(mvcc.HashRow(buf))
		return true
	})
	return sum
}
