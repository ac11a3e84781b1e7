package state

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// View is the immutable replicated state as of Index.
type View struct {
	// Index is the index of the last command that the view includes. After a restore, it differs
	// from the Raft index; see [View.LogIndex].
	Index uint64
	// At is the leader's time of the last command, in Unix milliseconds. It never decreases within
	// an epoch; see [View.Epoch].
	At int64

	KV      kv.Table
	Catalog catalog.Table
	Health  health.Table
	ACL     *acl.Table
	// Sessions holds the sessions that can lock KV keys. ZooKeeper sessions are in Znodes.
	Sessions  session.Table
	Prepared  prepared.Table
	Znodes    *znode.Table
	Etcd      *etcd.Table
	Bridges   bridge.Table
	Shared    shared.Table
	Migration *migration.Table
	facts     mvcc.Map[*Fact]
	restore   restoreRows
	protocol  mvcc.Map[*RecordProtocol]
	syncs     mvcc.Map[*nodeSync]

	sum    mvcc.Hash
	memory footprint
	// restored is the index of the last snapshot restore, or zero if there was none. Responses from
	// before the restore had lower indexes, and no later response does.
	restored   uint64
	epoch      uint64
	epochEnded chan struct{} // closed when this view's epoch ends

	present *View    // the view on which [View.AsOf] was called; if set, this view may have purged values
	history *History // the machine's history; nil if the view has no machine
	derived *derived // the machine's cache; nil if the view has no machine
	// partlyRetained is set if the view may have rows in a table that the history omits, such as
	// the etcd store.
	partlyRetained bool
}

// Fact is a row of cluster metadata, such as the cluster ID or the Autopilot configuration.
type Fact struct {
	Name  string `codec:"Name"`
	Value []byte `codec:"Value"`
}

// Names of [Fact] rows.
const (
	// factCluster names the fact that holds the cluster's ID.
	factCluster = "cluster-id"
	// factRestored names the fact that holds View.restored, in 8 bytes, big-endian.
	factRestored = "restored"
	// factRecovered names the fact that exists while [View.Recovered] is true.
	factRecovered = "recovered"
)

// ClusterID identifies a cluster. It is zero until [Begin] sets it.
type ClusterID [16]byte

// newView returns an empty view.
func newView() *View {
	v := &View{epochEnded: make(chan struct{})}
	for _, d := range schema.domains {
		d.table.init(v)
	}
	return v
}

// Hash returns the state hash: the sum modulo 2^128 of the hashes of all rows. Two servers that
// have applied the same log have the same state hash.
func (v *View) Hash() mvcc.Hash { return v.sum }

// Cluster returns the cluster's ID, or zero while there is none.
func (v *View) Cluster() ClusterID {
	var id ClusterID
	if f, ok := v.facts.Get(factCluster, nil); ok {
		copy(id[:], f.Value)
	}
	return id
}

// Gone returns a channel that is closed when v's epoch ends, because the state has been replaced as
// a whole; see [View.Epoch]. Watchers must then read the current view.
func (v *View) Gone() <-chan struct{} { return v.epochEnded }

// Epoch returns v's epoch: the number of times that the machine's state was replaced as a whole
// before v, for example by loading a snapshot. The same index can stand for different contents in
// different epochs.
func (v *View) Epoch() uint64 { return v.epoch }

// Rows yields every persisted row in snapshot order. It stops and returns false if yield returns
// false.
func (v *View) Rows(yield func(row any) bool) bool {
	for _, d := range schema.domains {
		if !d.table.rows(v, yield) {
			return false
		}
	}
	return true
}
