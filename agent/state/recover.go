package state

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Recovering returns the state with which a new server succeeds the cluster of the snapshot file v, in a Raft snapshot at
// logIndex. It has a new cluster ID, is [View.Recovered], and keeps v's index until the first leader's [Restore].
func (v *View) Recovering(logIndex uint64) *View {
	v = v.Portable()
	tx := v.begin(newRowEncoder(), max(v.Index, logIndex), v.At)
	tx.forkAlone(basis{Offset: tx.index - logIndex})
	return tx.commit()
}

// ForkSnapshot is [Machine.RecoverySnapshot] for servers whose former cluster can continue without them. It gives
// the state a new cluster ID, which is the same on all of these servers.
func (m *Machine) ForkSnapshot(servers []string) (raft.FSMSnapshot, error) {
	v := m.View()
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	switch {
	case len(servers) == 1:
		tx.forkAlone(v.basis())
	case v.Protocol() < forkVersion: // another of them may run an earlier release, and keep the ID
		return m.RecoverySnapshot()
	default:
		sum := sha256.Sum256(fmt.Appendf(nil, "%x %q", v.Cluster(), slices.Sorted(slices.Values(servers))))
		tx.fork(v.basis(), ClusterID(sum[:]))
	}
	return snapshot{m, tx.commit()}, nil
}

// forkAlone is fork for a server that is the only one. The ID is random, because the same data can be recovered twice.
func (tx *Txn) forkAlone(b basis) {
	var id ClusterID
	rand.Read(id[:])
	tx.recordProtocol(ProtocolVersion)
	tx.fork(b, id)
}

// fork starts a history with its own cluster ID. No log entry does that.
func (tx *Txn) fork(b basis, id ClusterID) {
	if !b.justForked() { // otherwise an interrupted recovery is repeated
		old := tx.base.Cluster()
		b.Predecessor, b.Forked = hex.EncodeToString(old[:]), tx.index
	}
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
