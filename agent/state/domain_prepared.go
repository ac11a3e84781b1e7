package state

import (
	"fmt"
	"strconv"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

var preparedTable = table[prepared.Table, *prepared.Txn]{
	field: func(v *View) *prepared.Table { return &v.Prepared },
	empty: prepared.NewTable,
	rows:  prepared.Table.Rows,
	begin: func(t prepared.Table, tx *Txn) *prepared.Txn { return t.Txn(&tx.journal, tx.index) },
}.spec()

// Prepared returns the transaction on prepared queries.
func (tx *Txn) Prepared() *prepared.Txn { return tx.open(preparedTable).(*prepared.Txn) }

var preparedDomain = domain{
	table: preparedTable,
	rows: []rowDecl{
		row[prepared.Query]{
			kind: 112, since: 4, name: "PreparedQuery",
			indexes: func(r *prepared.Query) int { return indexEntries(1+min(len(r.Name), 1)+min(len(r.Session), 1), 0) },
		},
		row[prepared.LastModified]{kind: 113, since: 4, name: "PreparedQueryMark", group: "Index"},
	},
	commands: []commandDecl{
		command[prepared.Create]{
			kind: 112, since: 4, metric: "prepared-query.apply", applyMetric: "fsm.prepared-query",
			validate: func(c *prepared.Create) error { return validatePrepared(&c.Query) },
			admit:    func(v *View, c *prepared.Create) error { return v.checkPreparedName(&c.Query) },
			apply:    (*Txn).createPrepared,
		},
		command[prepared.Update]{
			kind: 113, since: 4, metric: "prepared-query.apply", applyMetric: "fsm.prepared-query",
			validate: func(c *prepared.Update) error { return validatePrepared(&c.Query) },
			admit:    func(v *View, c *prepared.Update) error { return v.checkPreparedName(&c.Query) },
			apply:    (*Txn).updatePrepared,
		},
		command[prepared.Delete]{
			kind: 114, since: 4, metric: "prepared-query.apply", applyMetric: "fsm.prepared-query",
			validate: foldingID(func(c *prepared.Delete) *string { return &c.ID }),
			apply:    func(tx *Txn, c *prepared.Delete) Result { return outcome(tx.Prepared().Delete(c.ID)) },
		},
	},
	queries: []queryDecl{
		query[prepared.Lookup, *prepared.Query]{
			kind: 112, response: 112,
			validate: foldingID(func(q *prepared.Lookup) *string { return &q.ID }),
			read: func(v *View, q *prepared.Lookup, w *mvcc.Watch) reply[*prepared.Query] {
				return single(v.Prepared.Lookup(q, w))
			},
		},
		query[prepared.List, []*prepared.Query]{
			kind: 113, response: 113,
			read: func(v *View, _ *prepared.List, w *mvcc.Watch) reply[[]*prepared.Query] {
				return list(v.Prepared.List(w))
			},
		},
		query[prepared.Explain, *prepared.Query]{
			kind: 114, response: 112, metric: "prepared-query.explain",
			read: func(v *View, q *prepared.Explain, w *mvcc.Watch) reply[*prepared.Query] {
				return singleOrError(v.Prepared.Explain(q.Name, w))
			},
		},
		query[prepared.Execute, *prepared.Found]{
			kind: 115, response: 115, subscribe: true, metric: "prepared-query.execute", discovery: true,
			rate:     inClass[prepared.Execute](LookupClass),
			services: func(*prepared.Execute, bool) []string { return []string{anyService} },
			read: func(v *View, q *prepared.Execute, w *mvcc.Watch) reply[*prepared.Found] {
				return singleOrError(v.Prepared.Execute(v.Catalog, v.Health, q, w))
			},
			cacheKey: func(q *prepared.Execute) string {
				return selectorKey(q.Name, []string{q.Near, q.Agent, q.Address, strconv.FormatBool(q.Connect), strconv.FormatBool(q.Failover)}, nil)
			},
			cacheIndex: func(v *View, q *prepared.Execute, w *mvcc.Watch) uint64 {
				return v.Prepared.ExecuteIndex(v.Catalog, v.Health, q, w)
			},
		},
		query[prepared.ExecuteRemote, *prepared.Found]{
			kind: 116, response: 115,
			rate:     inClass[prepared.ExecuteRemote](LookupClass),
			services: func(q *prepared.ExecuteRemote, _ bool) []string { return []string{q.Service.Service} },
			validate: (*prepared.ExecuteRemote).Validate,
			read: func(v *View, q *prepared.ExecuteRemote, w *mvcc.Watch) reply[*prepared.Found] {
				return single(q.Run(v.Catalog, v.Health, w))
			},
		},
	},
}

func (tx *Txn) createPrepared(c *prepared.Create) Result {
	if err := tx.checkBoundSession(c.Query.Session); err != nil {
		return outcome(err)
	}
	return outcome(tx.Prepared().Create(c.Query))
}

func (tx *Txn) updatePrepared(c *prepared.Update) Result {
	if err := tx.checkBoundSession(c.Query.Session); err != nil {
		return outcome(err)
	}
	return outcome(tx.Prepared().Update(c.Query))
}

// checkBoundSession returns a Consul-compatible error if id names an unknown session.
func (tx *Txn) checkBoundSession(id string) error {
	if id != "" && tx.Sessions().Session(id) == nil {
		return fmt.Errorf("raft apply failed: invalid session %q", id)
	}
	return nil
}

// checkPreparedName rejects a name that is another query's ID. Lookups prefer IDs, so
// the name would execute the other query.
func (v *View) checkPreparedName(q *prepared.Query) error {
	other, _ := v.Prepared.Lookup(&prepared.Lookup{ID: lettercase.Lower(q.Name)}, nil)
	if other != nil && other.ID != q.ID {
		return fmt.Errorf("raft apply failed: name '%s' aliases an existing query ID", q.Name)
	}
	return nil
}

func validatePrepared(q *prepared.Query) error {
	foldUUID(&q.ID)
	foldUUID(&q.Session)
	return q.Validate()
}
