package state

import (
	"slices"

	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// hasExpectations reports whether c defines a check with ExpectStatus or ExpectBody.
func hasExpectations(c *shared.Register) bool {
	return slices.ContainsFunc(c.Checks, func(check shared.NewCheck) bool {
		d := check.Definition
		return d != nil && (len(d.ExpectStatus) > 0 || d.ExpectBody != "")
	})
}

var sharedTable = table[shared.Table, *shared.Txn]{
	field: func(v *View) *shared.Table { return &v.Shared },
	empty: shared.NewTable,
	rows:  shared.Table.Rows,
	begin: func(t shared.Table, tx *Txn) *shared.Txn { return t.Txn(&tx.journal, tx.index) },
}.spec()

func (tx *Txn) shared() *shared.Txn { return tx.open(sharedTable).(*shared.Txn) }

// sharedDomain holds shared nodes, which are catalog nodes that several servers (their members)
// maintain together. It accepts commands only from servers, because it relies on the member that
// received a request to validate it.
var sharedDomain = domain{
	table: sharedTable,
	rows: []rowDecl{
		row[shared.Node]{kind: 60, since: SharedVersion, name: "SharedNode"},
		row[shared.Check]{
			kind: 61, since: SharedVersion, name: "SharedCheck",
			indexes: func(r *shared.Check) int { return indexEntries(1, len(r.Node)+len(r.ID)) },
		},
		row[shared.Replacement]{kind: 62, since: SharedVersion, name: "SharedReplacement"},
		row[shared.Receipt]{kind: 63, since: SharedVersion, name: "SharedReceipt"},
	},
	commands: []commandDecl{
		command[shared.Register]{
			kind: 60, since: SharedVersion, serversOnly: true, metric: "catalog.register", applyMetric: "fsm.register",
			rate:       func(c *shared.Register) RateShare { return registrationShare(c.Service) },
			namedPorts: func(c *shared.Register) bool { return hasPorts(c.Service) },
			admit:      (*View).admitShared,
			apply:      func(tx *Txn, c *shared.Register) Result { return outcome(tx.registerShared(c)) },
		},
		command[shared.Deregister]{
			kind: 61, since: SharedVersion, serversOnly: true, grows: never[shared.Deregister], metric: "catalog.deregister", applyMetric: "fsm.deregister",
			rate:  func(c *shared.Deregister) RateShare { return deregistrationShare(c.Node, c.ID) },
			admit: (*View).findDeregistered,
			apply: func(tx *Txn, c *shared.Deregister) Result { return outcome(tx.deregisterShared(c)) },
		},
		command[shared.Maintain]{
			kind: 62, since: SharedVersion, serversOnly: true, grows: never[shared.Maintain],
			rate:  func(c *shared.Maintain) RateShare { return deregistrationShare(c.Row.Node, c.Row.ServiceID) },
			admit: (*View).findMaintained,
			apply: func(tx *Txn, c *shared.Maintain) Result { return outcome(tx.maintainShared(c)) },
		},
		command[shared.Report]{
			kind: 63, since: SharedVersion, serversOnly: true, noRateLimit: true,
			outputs: func(c *shared.Report, visit func(*string)) { visit(&c.Output) },
			admit:   (*View).findReported,
			apply:   func(tx *Txn, c *shared.Report) Result { return outcome(tx.reportShared(c)) },
		},
		command[shared.Move]{
			kind: 64, since: SharedVersion, serversOnly: true,
			namedPorts: func(c *shared.Move) bool { return hasPorts(c.Register.Service) },
			admit:      (*View).admitMove,
			apply:      func(tx *Txn, c *shared.Move) Result { return outcome(tx.moveShared(c)) },
		},
		command[shared.DropReceipt]{
			kind: 65, since: SharedVersion, serversOnly: true, noRateLimit: true,
			apply: always(func(tx *Txn, c *shared.DropReceipt) { tx.shared().DropReceipt(c) }),
		},
		command[shared.Join]{
			kind: 66, since: SharedVersion, serversOnly: true, noRateLimit: true,
			admit: func(v *View, c *shared.Join) error { return v.checkSharedName(c.Node) },
			apply: func(tx *Txn, c *shared.Join) Result { return outcome(tx.joinShared(c)) },
		},
		command[shared.Leave]{
			kind: 67, since: SharedVersion, serversOnly: true, noRateLimit: true,
			apply: always(func(tx *Txn, c *shared.Leave) { tx.shared().Leave(c) }),
		},
		command[shared.Results]{
			kind: 68, since: SharedVersion, serversOnly: true, noRateLimit: true,
			outputs: func(c *shared.Results, visit func(*string)) {
				for i := range c.Results {
					visit(&c.Results[i].Output)
				}
			},
			apply: always((*Txn).storeSharedResults),
		},
		command[shared.Expire]{
			kind: 69, since: SharedVersion, serversOnly: true, noRateLimit: true,
			apply: always((*Txn).expireShared),
		},
	},
	queries: []queryDecl{
		query[shared.List, []*shared.Node]{
			kind: 60, response: 60,
			read: func(v *View, _ *shared.List, w *mvcc.Watch) reply[[]*shared.Node] {
				nodes, index := v.Shared.Nodes(w), max(v.Catalog.NodesIndex(nil), v.Health.Index(nil))
				for _, n := range nodes {
					index = max(index, n.MembersIndex)
				}
				return list(nodes, index)
			},
		},
	},
}
