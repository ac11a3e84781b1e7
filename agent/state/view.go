package state

import (
	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// View is the immutable replicated state as of Index.
type View struct {
	// Index is the index of the last command in it; see [View.LogIndex].
	Index uint64
	// At is the leader's time of that command in Unix milliseconds. It never
	// decreases within an epoch.
	At int64

	KV      kv.Table
	Catalog catalog.Table
	Health  health.Table
	ACL     *acl.Table
	// Sessions are those that can hold keys.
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

	sum    mvcc.Sum
	memory footprint
	// restored separates the indexes returned before the last snapshot restore from those
	// returned after it. It is zero if there was no restore.
	restored   uint64
	epoch      uint64
	epochEnded chan struct{} // closed when a snapshot replaces this line of views

	past    bool     // returned by [View.Past]; may contain purged values
	history *History // of the machine that made the view, nil if none did
	derived *derived // likewise
	// partlyRetained is set if a table that the history omits may have rows.
	partlyRetained bool
}

// Fact is a row about the cluster itself.
type Fact struct {
	Name  string `codec:"Name"`
	Value []byte `codec:"Value"`
}

// Names of facts.
const (
	// factCluster names the fact that holds the cluster's ID.
	factCluster = "cluster-id"
	// factRestored names the fact that holds View.restored, in 8 bytes, big-endian.
	factRestored = "restored"
	// factRecovered names the fact behind [View.Recovered].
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

// Hash is the state hash: the sum modulo 2^128 of the hashes of all rows. Two
// servers that applied the same log have the same.
func (v *View) Hash() mvcc.Sum { return v.sum }

// Cluster returns the cluster's ID, or zero while there is none.
func (v *View) Cluster() ClusterID {
	var id ClusterID
	if f, ok := v.facts.Get(factCluster, nil); ok {
		copy(id[:], f.Value)
	}
	return id
}

// Gone is closed when a snapshot ends v's epoch. Watchers must then read the current
// view.
func (v *View) Gone() <-chan struct{} { return v.epochEnded }

// Line returns v's epoch: the number of snapshots loaded before it. Equal indexes in
// different epochs can have different contents.
func (v *View) Line() uint64 { return v.epoch }

// Rows yields every persisted row in the order of a snapshot, until yield
// returns false, and reports whether all were taken.
func (v *View) Rows(yield func(row any) bool) bool {
	for _, d := range schema.domains {
		if !d.table.rows(v, yield) {
			return false
		}
	}
	return true
}
