package state

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// View is everything the cluster has agreed on, as of Index. It never changes.
type View struct {
	// Index is the Raft index of the last command in it.
	Index uint64
	// At is the leader's time of that command in Unix milliseconds. It never
	// goes back from one view to the next.
	At int64

	KV      kv.Table
	Catalog catalog.Table
	Health  health.Table
	ACL     *acl.Table
	// Sessions are those that can hold keys.
	Sessions session.Table
	Prepared prepared.Table
	facts    mvcc.Map[*Fact]

	sum mvcc.Sum
	// restored is below no index that was told before the state was last restored
	// from an archive, and above none that came after; zero if it never was.
	restored uint64
	line     uint64
	gone     chan struct{} // closed when a snapshot replaces this line of views

	past    bool     // returned by [View.Past]; may contain purged values
	history *History // of the machine that made the view, nil if none did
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
)

// ClusterID tells this cluster from all others. It is made once, by the command
// that begins a cluster, and is zero before that.
type ClusterID [16]byte

// newView returns a view of nothing.
func newView() *View {
	v := &View{gone: make(chan struct{})}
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

// Gone is closed when a snapshot has replaced the line of views that v belongs
// to. Whoever waits for a change of v then looks again at the current view.
func (v *View) Gone() <-chan struct{} { return v.gone }

// Line counts the snapshots that were restored before v, so it tells lines of
// views apart in which one index can stand for different contents.
func (v *View) Line() uint64 { return v.line }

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
