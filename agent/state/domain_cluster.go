package state

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

var factTable = table[mvcc.Map[*Fact], factTxn]{
	field: func(v *View) *mvcc.Map[*Fact] { return &v.facts },
	empty: mvcc.New[*Fact],
	rows:  mvcc.Each[*Fact],
	begin: func(t mvcc.Map[*Fact], tx *Txn) factTxn { return factTxn{t.Txn(&tx.journal)} },
}.spec()

// Facts returns the transaction on cluster metadata.
func (tx *Txn) Facts() *mvcc.Txn[*Fact] { return tx.open(factTable).(factTxn).Txn }

// clusterDomain holds cluster metadata and the operations that span several tables.
var clusterDomain = domain{
	table: factTable,
	rows: []rowDecl{
		row[Fact]{kind: 1, name: "Fact", group: "SystemMetadata"},
	},
	commands: []commandDecl{
		command[Begin]{
			kind: 1, since: 1,
			apply: always((*Txn).beginCluster),
		},
		command[health.Transaction]{
			kind: 2, since: 1, metric: "txn.apply", applyMetric: "fsm.txn",
			namedPorts: func(c *health.Transaction) bool {
				return slices.ContainsFunc(c.Ops, func(o health.TxnOp) bool { return o.Service != nil && hasPorts(&o.Service.Service) })
			},
			outputs: func(c *health.Transaction, visit func(*string)) {
				for _, op := range c.Ops {
					if op.Check != nil {
						visit(&op.Check.Check.Output)
					}
				}
			},
			validate: validateTransaction,
			admit:    (*View).admitTransaction,
			apply:    (*Txn).applyTransaction,
		},
		command[SetAutopilot]{
			kind: 3, since: 2, applyMetric: "fsm.autopilot",
			apply: func(tx *Txn, c *SetAutopilot) Result { return Result{OK: tx.setAutopilot(c)} },
		},
		command[CreateCA]{
			kind: 24, since: 6, serversOnly: true,
			apply: always((*Txn).createCA),
		},
		command[CheckHash]{
			kind: kindMaySkip | 4, since: 2,
			// The apply function does nothing. The machine handles this command itself, in
			// applyBatch, because comparing hashes needs no transaction.
			apply: always(func(*Txn, *CheckHash) {}),
		},
	},
	queries: []queryDecl{
		query[health.Transaction, *health.Outcome]{
			kind: 2, response: 2, metric: "txn.read",
			read:     (*View).readTransaction,
			validate: validateTransaction,
		},
		query[Autopilot, *AutopilotConfig]{
			kind: 3, response: 3,
			read: (*View).readAutopilot,
		},
		query[Usage, *UsageCounts]{
			kind: 4, response: 4,
			read: func(v *View, _ *Usage, w *mvcc.Watch) reply[*UsageCounts] {
				return single(v.usage(w))
			},
		},
		query[Why, *Reasons]{
			kind: 5, response: 5,
			read: (*View).readWhy,
		},
		query[catalog.CARootQuery, *catalog.CARoot]{
			kind: 24, response: 24,
			read: (*View).readCARoot,
		},
		query[health.Changes, *health.Changed]{
			kind: 68, response: 68, services: followedServices,
			read: (*View).changes,
		},
	},
}

// Begin sets the cluster ID. The first leader of a new log proposes it; later Begin
// commands have no effect.
type Begin struct {
	Cluster ClusterID `codec:"Cluster"`
}

// CheckHash makes every server compare its state hash at Index with the proposer's. It does not
// change the state, not even its index, so servers of older releases can skip it without diverging.
// See [Machine.Check].
type CheckHash struct {
	Index uint64    `codec:"Index"`
	Hash  mvcc.Hash `codec:"Hash"`
}

// SetAutopilot writes the Autopilot configuration, ignoring the indexes in Config. With
// CAS, Index must equal the current ModifyIndex, or zero if no configuration exists. The
// result reports whether it was written.
type SetAutopilot struct {
	Config AutopilotConfig `codec:"Config"`
	CAS    bool            `codec:"CAS"`
	Index  uint64          `codec:"Index"`
}

// beginCluster sets the cluster ID unless it is already set.
func (tx *Txn) beginCluster(c *Begin) {
	if _, ok := tx.Facts().Get(factCluster); !ok {
		tx.Facts().Set(factCluster, &Fact{Name: factCluster, Value: c.Cluster[:]})
	}
}

func followedServices(q *health.Changes, _ bool) (names []string) {
	for _, f := range q.Of {
		if f.Kind == health.WatchService {
			names = append(names, f.Name)
		}
	}
	return names
}

func (v *View) readWhy(q *Why, w *mvcc.Watch) reply[*Reasons] {
	r, index := v.why(q, w)
	return reply[*Reasons]{value: r, changed: index, missing: len(r.Instances)+len(r.Gone) == 0}
}

// factTxn implements [tableTxn] for cluster metadata.
type factTxn struct{ *mvcc.Txn[*Fact] }

func (x factTxn) Load(before, after any) bool {
	f, ok := cmp.Or(after, before).(*Fact)
	if ok {
		mvcc.Load(x.Txn, f.Name, f, after != nil)
	}
	return ok
}
