package state

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Recovering is [View.RecoveringAt] for the current time.
func (v *View) Recovering(logIndex uint64) *View { return v.RecoveringAt(logIndex, time.Now()) }

// RecoveringAt returns the state with which a new server succeeds the cluster of the snapshot file v, in a Raft snapshot at
// logIndex. It has a new cluster ID, is [View.Recovered], and keeps v's index until the first leader's [Restore].
func (v *View) RecoveringAt(logIndex uint64, now time.Time) *View {
	v = v.Portable()
	tx := v.begin(newRowEncoder(), max(v.Index, logIndex), v.At)
	tx.fork(basis{Offset: tx.index - logIndex}, now)
	return tx.commit()
}

// ForkAt is [Machine.Snapshot] for a server that recovers its cluster alone. The state has a new cluster ID, and is [View.Recovered].
func (m *Machine) ForkAt(now time.Time) raft.FSMSnapshot {
	v := m.View()
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.fork(v.basis(), now)
	return snapshot{m, tx.commit()}
}

// ForkSnapshot is [Machine.ForkAt] for the current time.
//
// Deprecated: A recovery has one server, so the argument is ignored.
func (m *Machine) ForkSnapshot([]string) (raft.FSMSnapshot, error) { return m.RecoverySnapshot() }

// RecoverySnapshot is [Machine.ForkAt] for the current time.
func (m *Machine) RecoverySnapshot() (raft.FSMSnapshot, error) { return m.ForkAt(time.Now()), nil }

// successorID returns the ID of a recovered cluster: four random bytes, because the same data can be recovered twice; the Unix
// time of the recovery, rounded up; and the second half of the predecessor's ID. Package gossip reads this layout.
func (tx *Txn) successorID(predecessor string, now time.Time) (id ClusterID) {
	at := max(now.UnixMilli(), tx.base.At)/1000 + 1 // a slow clock must not date the recovery before its data
	family, _ := hex.DecodeString(predecessor)
	copy(id[:], family)
	old := tx.base.Cluster()
	if earlier, _ := hex.DecodeString(tx.base.Predecessor()); len(earlier) == len(old) && string(earlier[8:]) == string(old[8:]) {
		at = max(at, int64(binary.BigEndian.Uint32(old[4:]))+1) // nor before an earlier recovery
	}
	rand.Read(id[:4])
	binary.BigEndian.PutUint32(id[4:], uint32(at))
	return id
}

// fork starts a history with its own cluster ID. No log entry does that.
func (tx *Txn) fork(b basis, now time.Time) {
	if !b.justForked() { // otherwise an interrupted recovery is repeated
		old := tx.base.Cluster()
		b.Predecessor, b.Forked = hex.EncodeToString(old[:]), tx.index
	}
	id := tx.successorID(b.Predecessor, now)
	tx.recordProtocol(ProtocolVersion)
	tx.restore().basis.Set("", &b)
	tx.Facts().Set(factCluster, &Fact{Name: factCluster, Value: id[:]})
	tx.Facts().Set(factRecovered, &Fact{Name: factRecovered, Value: []byte{1}})
}

// justForked reports whether the state still has the predecessor's indexes.
func (b basis) justForked() bool { return b.Predecessor != "" && b.Recovery <= b.Forked }

// Predecessor returns the ID of the cluster from whose data this one was recovered, in hexadecimal digits, or "".
func (v *View) Predecessor() string { return v.basis().Predecessor }

// StoredCluster returns the cluster ID in a log that is not applied yet, or zero. replay must apply the entries
// in order until proceed fails.
func StoredCluster(replay func(fsm raft.FSM, proceed func() error) error) ClusterID {
	f := &clusterFinder{FSM: NewMachine()}
	_ = replay(f, func() error { // Raft reports an unreadable log
		if f.committed != (ClusterID{}) {
			return errors.New("the cluster ID is known")
		}
		return nil
	})
	return f.committed
}

// clusterFinder looks for the first [Begin]. Another leader could replace that entry, so it counts only
// once a leader task has written: those start after it is committed.
type clusterFinder struct {
	raft.FSM
	first, committed ClusterID
}

// Apply implements [raft.FSM].
func (f *clusterFinder) Apply(entry *raft.Log) any {
	e, cmd, err := Decode(entry.Data)
	switch begin, ok := cmd.(*Begin); {
	case err != nil:
	case ok && f.first == ClusterID{}:
		f.first = begin.Cluster
	case !ok && e.Origin.Endpoint == "leader":
		f.committed = f.first
	}
	return nil
}
