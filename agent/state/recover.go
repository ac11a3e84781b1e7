package state

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// RecoveringAt returns the initial state for a new server that recovers a cluster from the snapshot
// file v. The state is meant to be stored as a Raft snapshot at logIndex. It has a new cluster ID,
// and [View.Recovered] is true for it. Its indexes continue from v's until the first leader
// advances them with a [Restore].
func (v *View) RecoveringAt(logIndex uint64, now time.Time) *View {
	v = v.Portable()
	tx := v.begin(newRowEncoder(), max(v.Index, logIndex), v.At)
	tx.fork(basis{Offset: tx.index - logIndex}, now)
	return tx.commit()
}

// ForkAt is like [Machine.Snapshot], but for a server that recovers its cluster alone after a loss
// of quorum. The state in the snapshot has a new cluster ID, and [View.Recovered] is true for it.
func (m *Machine) ForkAt(now time.Time) raft.FSMSnapshot {
	v := m.View()
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.fork(v.basis(), now)
	return snapshot{m, tx.commit()}
}

// successorID returns the new ID of a recovered cluster. Package gossip depends on its layout:
//
//   - Four random bytes, because the same data can be recovered twice.
//   - Four bytes with the Unix time of the recovery in seconds, rounded up.
//   - The last eight bytes of the predecessor's ID.
func (tx *Txn) successorID(predecessor string, now time.Time) (id ClusterID) {
	at := max(now.UnixMilli(), tx.base.At)/1000 + 1 // never earlier than the data, even if the clock is slow
	family, _ := hex.DecodeString(predecessor)
	copy(id[:], family)
	old := tx.base.Cluster()
	if earlier, _ := hex.DecodeString(tx.base.Predecessor()); len(earlier) == len(old) && string(earlier[8:]) == string(old[8:]) {
		at = max(at, int64(binary.BigEndian.Uint32(old[4:]))+1) // always later than the previous recovery
	}
	rand.Read(id[:4])
	binary.BigEndian.PutUint32(id[4:], uint32(at))
	return id
}

// fork turns the state into that of a new cluster: it assigns a new cluster ID, and records the old
// ID as the predecessor. It is used only to build the snapshot of a recovery, never to apply a log
// entry.
func (tx *Txn) fork(b basis, now time.Time) {
	if !b.justForked() { // keep the predecessor if repeating an interrupted recovery
		old := tx.base.Cluster()
		b.Predecessor, b.Forked = hex.EncodeToString(old[:]), tx.index
	}
	id := tx.successorID(b.Predecessor, now)
	protocol := BaseVersion
	if tx.base.HasNamedPorts() { // a snapshot file does not record its protocol version
		protocol = portsVersion
	}
	if tx.base.ACL.HasDeletions() {
		protocol = TokenRecordsVersion
	}
	tx.recordProtocol(protocol)
	tx.restore().basis.Set("", &b)
	tx.Facts().Set(factCluster, &Fact{Name: factCluster, Value: id[:]})
	tx.Facts().Set(factRecovered, &Fact{Name: factRecovered, Value: []byte{1}})
}

// justForked reports whether the state comes from a recovery, and the first leader has not
// committed its [Restore] command yet. The state's indexes are then still those of the cluster from
// which it was recovered.
func (b basis) justForked() bool { return b.Predecessor != "" && b.Recovery <= b.Forked }

// Predecessor returns the ID of the cluster from whose data this one was recovered, in hexadecimal digits, or "".
func (v *View) Predecessor() string { return v.basis().Predecessor }

// StoredCluster finds the cluster ID in a Raft log that has not been applied yet. It returns zero
// if the log has no ID that is known to be committed. The function replay must apply the log's
// entries to fsm in order, and stop as soon as proceed returns an error.
func StoredCluster(replay func(fsm raft.FSM, proceed func() error) error) ClusterID {
	f := &clusterFinder{FSM: NewMachine()}
	_ = replay(f, func() error { // Raft itself reports an unreadable log
		if f.committed != (ClusterID{}) {
			return errors.New("the cluster ID is known")
		}
		return nil
	})
	return f.committed
}

// clusterFinder is a state machine that only looks for the cluster ID in the first [Begin] command.
// That entry might be uncommitted, and another leader could then replace it. The ID is therefore
// accepted only after an entry from one of the leader's background tasks, because those start after
// Begin is committed.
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
