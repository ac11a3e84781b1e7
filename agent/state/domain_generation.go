package state

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

var syncTable = table[mvcc.Map[*nodeSync], syncTxn]{
	field:   func(v *View) *mvcc.Map[*nodeSync] { return &v.syncs },
	empty:   mvcc.New[*nodeSync],
	rows:    mvcc.Each[*nodeSync],
	begin:   func(t mvcc.Map[*nodeSync], tx *Txn) syncTxn { return syncTxn{t.Txn(&tx.journal)} },
	advance: func(syncTxn, uint64, int64) {},
}.spec()

func (tx *Txn) syncs() syncTxn { return tx.open(syncTable).(syncTxn) }

// generationDomain records which agents have completed a full anti-entropy sync since the servers
// last lost data. For the nodes of those agents, the catalog is known to be complete again.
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
		query[health.HeldQuery, []health.Confirmation]{
			kind: 30, response: 30,
			validate: validateHeld,
			read:     (*View).readHeld,
		},
	},
}

// RecordSync is the command with which an agent reports that the catalog has all of its
// registrations. It changes the state only once for each node and [mvcc.Generation].
//
// An agent sends it after a full anti-entropy sync in which nothing was rejected. It also does so
// when the cluster or the agent starts for the first time, because other agents may still serve
// former instances of the node from their caches. The servers refuse the command if the state was
// replaced after the read with which the sync began.
type RecordSync struct {
	Node string `codec:"Node"`
	// Cluster and Index identify the state from which the agent read its node when it began its
	// full sync. They are from the metadata of that read.
	Cluster uint64 `codec:"Cluster"`
	Index   uint64 `codec:"Index"`
}

// nodeSync is the row that records that a node's agent has completed a full anti-entropy sync; see
// [RecordSync]. Snapshot files omit it, but it survives a restore that keeps the registrations.
type nodeSync struct {
	Node  string `codec:"Node"`
	Index uint64 `codec:"Index"`
}

func syncKey(node string) string { return lettercase.Lower(node) }

// Generation returns the [mvcc.Generation] of v. Its Cluster field is zero until a [Begin] command
// has set the cluster ID.
func (v *View) Generation() mvcc.Generation {
	id := v.Cluster()
	return mvcc.Generation{Known: true, Cluster: binary.BigEndian.Uint64(id[:]), Recovery: v.basis().Recovery}
}

// clusterSighting records when this process first had a state with a given cluster ID.
type clusterSighting struct {
	cluster uint64 // as in [mvcc.Generation]
	at      time.Time
}

// noteCluster records the current time if v has a cluster ID that differs from the last one seen.
// It must be called before v is published. The caller must hold m.mu.
func (m *Machine) noteCluster(v *View) {
	if cluster, last := v.Generation().Cluster, m.sighting.Load(); cluster != 0 && (last == nil || last.cluster != cluster) {
		m.sighting.Store(&clusterSighting{cluster, time.Now()})
	}
}

// Describe returns the [mvcc.Generation] and the [mvcc.Lineage] of v. As the age of the cluster, it
// reports how long this process has had the cluster's state. A stored creation time is not used,
// because it would depend on another host's clock.
func (m *Machine) Describe(v *View) (mvcc.Generation, mvcc.Lineage) {
	b, generation := v.basis(), v.Generation()
	l := mvcc.Lineage{Began: b.Began, Cluster: b.SourceCluster, First: b.SourceFirst, Last: b.SourceLast}
	if s := m.sighting.Load(); s != nil && s.cluster == generation.Cluster {
		l.Age = time.Since(s.at)
	}
	return generation, l
}

// syncedAt returns the index of the [RecordSync] of a node's agent. It returns zero if the agent
// has not synced since the servers last may have lost data.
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

// hasAgent reports whether a node belongs to a Muster agent, as opposed to being registered
// externally. The serfHealth check alone is not enough to tell, because an agent can finish its
// sync before the leader has written that check.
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

// syncTxn implements [tableTxn] for the [nodeSync] rows.
type syncTxn struct{ *mvcc.Txn[*nodeSync] }

func (x syncTxn) Load(before, after any) bool {
	r, ok := cmp.Or(after, before).(*nodeSync)
	if ok {
		mvcc.Load(x.Txn, syncKey(r.Node), r, after != nil)
	}
	return ok
}
