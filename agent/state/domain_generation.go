package state

import (
	"cmp"
	"encoding/binary"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

var syncTable = table[mvcc.Map[*nodeSync], syncTxn]{
	field:   func(v *View) *mvcc.Map[*nodeSync] { return &v.syncs },
	empty:   mvcc.New[*nodeSync],
	rows:    mvcc.Each[*nodeSync],
	begin:   func(t mvcc.Map[*nodeSync], tx *Txn) syncTxn { return syncTxn{t.Txn(&tx.journal)} },
	advance: func(syncTxn, uint64, int64) {},
}.spec()

func (tx *Txn) syncs() syncTxn { return tx.open(syncTable).(syncTxn) }

// generationDomain records for which nodes the catalog has caught up since the servers last lost data.
var generationDomain = domain{
	table: syncTable,
	rows:  []rowDecl{row[nodeSync]{kind: 5, since: GenerationVersion, name: "NodeSync"}},
	commands: []commandDecl{
		command[RecordSync]{
			kind: 30, since: GenerationVersion, noRateLimit: true,
			apply: func(tx *Txn, c *RecordSync) Result { return outcome(tx.recordSync(c)) },
		},
	},
	queries: []queryDecl{
		query[health.HeldQuery, []health.Verdict]{
			kind: 30, response: 30,
			validate: validateHeld,
			read:     (*View).readHeld,
		},
	},
}

// RecordSync notes that the catalog has all registrations of a node's agent. It changes the state once
// per node and generation.
type RecordSync struct {
	Node string `codec:"Node"`
	// Cluster and Index are from the metadata of the read with which the agent began its full sync.
	Cluster uint64 `codec:"Cluster"`
	Index   uint64 `codec:"Index"`
}

// nodeSync is the row of a [RecordSync]. Snapshot files omit it.
type nodeSync struct {
	Node  string `codec:"Node"`
	Index uint64 `codec:"Index"`
}

func syncKey(node string) string { return strings.ToLower(node) }

// Generation returns the generation of v. Its Cluster is zero until [Begin].
func (v *View) Generation() mvcc.Generation {
	id := v.Cluster()
	return mvcc.Generation{Known: true, Cluster: binary.BigEndian.Uint64(id[:]), Recovery: v.basis().Recovery}
}

// clusterSighting is when a machine first had the state of a cluster.
type clusterSighting struct {
	cluster uint64 // as in [mvcc.Generation]
	at      time.Time
}

// noteCluster is called before v becomes the newest view. The lock is held.
func (m *Machine) noteCluster(v *View) {
	if cluster, last := v.Generation().Cluster, m.sighting.Load(); cluster != 0 && (last == nil || last.cluster != cluster) {
		m.sighting.Store(&clusterSighting{cluster, time.Now()})
	}
}

// Describe returns the generation and the lineage of v. The age of the cluster is the time for which this
// process has had its state, because a stored time of creation would depend on the clock of another host.
func (m *Machine) Describe(v *View) (mvcc.Generation, mvcc.Lineage) {
	b, generation := v.basis(), v.Generation()
	l := mvcc.Lineage{Began: b.Began, Cluster: b.SourceCluster, First: b.SourceFirst, Last: b.SourceLast}
	if s := m.sighting.Load(); s != nil && s.cluster == generation.Cluster {
		l.Age = time.Since(s.at)
	}
	return generation, l
}

// syncedAt returns the index at which a node's agent synced with this generation, or zero.
func (v *View) syncedAt(node string) uint64 {
	if s, ok := v.syncs.Get(syncKey(node), nil); ok && s.Index > v.basis().Recovery {
		return s.Index
	}
	return 0
}

func (v *View) hasNode(name string) bool {
	n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: name}, nil)
	return n != nil
}

// hasAgent reports whether an agent maintains a node. It can sync before the leader writes serfHealth.
func (v *View) hasAgent(node string) bool {
	return v.Health.Check(node, health.SerfHealth) != nil || v.syncedAt(node) > 0
}

func (tx *Txn) recordSync(c *RecordSync) error {
	switch v := tx.base; {
	case c.Cluster != v.Generation().Cluster || c.Index < v.restored:
		return refusal(mvcc.Conflict, "the catalog was replaced during the sync of node %q", c.Node)
	case !v.hasNode(c.Node) || v.Shared.Has(c.Node):
		return refusal(mvcc.Unknown, "the catalog has no agent's node %q", c.Node)
	case v.syncedAt(c.Node) == 0:
		tx.setSynced(c.Node)
	}
	return nil
}

func (tx *Txn) setSynced(node string) {
	tx.syncs().Set(syncKey(node), &nodeSync{Node: node, Index: tx.index})
}

// syncTxn implements [tableTxn] for the records of syncs.
type syncTxn struct{ *mvcc.Txn[*nodeSync] }

func (x syncTxn) Load(before, after any) bool {
	r, ok := cmp.Or(after, before).(*nodeSync)
	if ok {
		mvcc.Load(x.Txn, syncKey(r.Node), r, after != nil)
	}
	return ok
}
