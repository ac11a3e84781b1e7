package state

import (
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
)

var bridgeTable = table[bridge.Table, *bridge.Txn]{
	field: func(v *View) *bridge.Table { return &v.Bridges },
	empty: bridge.NewTable,
	rows:  bridge.Table.Rows,
	begin: func(t bridge.Table, tx *Txn) *bridge.Txn { return t.Txn(&tx.journal, tx.index) },
}.spec()

func (tx *Txn) bridges() *bridge.Txn { return tx.open(bridgeTable).(*bridge.Txn) }

var bridgeDomain = domain{
	table: bridgeTable,
	rows: []rowDecl{
		row[bridge.Bridge]{kind: 55, since: 6, name: "Bridge"},
		row[bridge.Claim]{kind: 56, since: ClaimsVersion, name: "BridgeClaim"},
	},
	commands: []commandDecl{
		command[bridge.Set]{
			kind: 55, since: 6,
			admit: func(_ *View, c *bridge.Set) error { return c.Definition.Validate() },
			apply: func(tx *Txn, c *bridge.Set) Result {
				if err := tx.bridges().Set(c.Definition); err != nil {
					return outcome(err)
				}
				return outcome(tx.bridgeStored(&c.Definition))
			},
		},
		command[bridge.Delete]{
			kind: 56, since: 6,
			apply: func(tx *Txn, c *bridge.Delete) Result { return Result{OK: tx.bridgeGone(c.Name)} },
		},
		command[bridge.Report]{
			kind: 57, since: 6,
			apply: always(func(tx *Txn, c *bridge.Report) {
				if b := tx.bridges().Report(c); b != nil {
					_ = tx.bridgeStored(&b.Definition) // the bridge's status reports a node name conflict
				}
			}),
		},
		command[bridge.SetClaims]{
			kind: 58, since: ClaimsVersion,
			apply: always(func(tx *Txn, c *bridge.SetClaims) { tx.bridges().SetClaims(c) }),
		},
	},
	queries: []queryDecl{
		query[bridge.List, []bridge.Info]{
			kind: 55, response: 55,
			read: func(v *View, q *bridge.List, w *mvcc.Watch) reply[[]bridge.Info] {
				return list(v.Bridges.List(v.Catalog, q, w))
			},
		},
	},
}
