package prepared

import (
	"cmp"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// markQueries is the name of the [LastModified] row that holds the index of the last change to any prepared
// query.
const markQueries = "queries"

// Table is an immutable set of queries. [Table.Txn] creates the next version.
type Table struct {
	queries mvcc.Map[*Query] // by ID
	marks   mvcc.Map[*LastModified]

	// byName and bySession are secondary indexes of queries, which are not persisted. byName is
	// keyed by the name in lower case, and bySession by the session ID and the query ID.
	byName, bySession mvcc.Map[*Query]
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{queries: mvcc.New[*Query](), marks: mvcc.New[*LastModified](), byName: mvcc.New[*Query](), bySession: mvcc.New[*Query]()}
}

// Rows yields every persisted row, ordered by table and key, until yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.queries, yield) && mvcc.Each(t.marks, yield)
}

func fold(name string) string { return lettercase.Lower(name) }

func sessionKey(session, id string) string { return session + "\x00" + id }

// Lookup returns the result of a [Lookup] and its ModifyIndex. If there is no such query, it
// returns nil and the index of the last change to any query.
func (t Table) Lookup(q *Lookup, w *mvcc.Watch) (*Query, uint64) {
	if found, ok := t.queries.Get(q.ID, w); ok {
		return found, found.ModifyIndex
	}
	return nil, t.index(nil)
}

// List returns the result of a [List], and the index of the last change to any query.
func (t Table) List(w *mvcc.Watch) ([]*Query, uint64) {
	return mvcc.Collect(t.queries, "", nil), t.index(w)
}

func (t Table) index(w *mvcc.Watch) uint64 {
	if m, ok := t.marks.Get(markQueries, w); ok {
		return m.Index
	}
	return 1
}

// Find returns the stored query that an ID or a name resolves to, without rendering its template,
// or nil. It tries the query with that ID, then the query with that name, and then the template
// whose name is the longest prefix of name.
func (t Table) Find(name string) *Query {
	folded := fold(name)
	if q, ok := t.queries.Get(folded, nil); ok {
		return q
	}
	var found *Query
	for key, q := range t.byName.Path(folded) {
		if q.Template.Type != "" || len(key) == len(folded) {
			found = q
		}
	}
	return found
}

// Explain returns the result of an [Explain], and the index of the last change to any query.
func (t Table) Explain(name string, w *mvcc.Watch) (*Query, uint64, error) {
	index := t.index(w)
	if len(name) > maxName {
		return nil, index, invalid("the name of a prepared query has %d bytes; the limit is %d", len(name), maxName)
	}
	q := t.Find(name)
	switch {
	case q == nil || q.Template.Type == "":
		return q, index, nil
	case lettercase.Equal(name, q.ID):
		return nil, index, invalid("prepared query templates can only be resolved up by name, not by ID")
	}
	q, err := q.render(name)
	return q, index, err
}

// Txn creates the next version of a [Table]. To abort it, discard it. It does not update other
// tables, which is the task of package agent/state.
type Txn struct {
	queries           *mvcc.Txn[*Query]
	marks             *mvcc.Txn[*LastModified]
	byName, bySession *mvcc.Txn[*Query]
	index             uint64
}

// Txn starts a transaction for a Raft index. It records changed rows in j.
func (t Table) Txn(j *mvcc.Journal, index uint64) *Txn {
	return &Txn{queries: t.queries.Txn(j), marks: t.marks.Txn(j), byName: t.byName.Txn(nil), bySession: t.bySession.Txn(nil), index: index}
}

// Continue continues the transaction with another log entry: all further changes get the given Raft
// index.
func (x *Txn) Continue(index uint64) { x.index = index }

// Commit returns the next version of the table.
func (x *Txn) Commit() Table {
	return Table{queries: x.queries.Commit(), marks: x.marks.Commit(), byName: x.byName.Commit(), bySession: x.bySession.Commit()}
}

// Notify wakes the watchers of changed rows. The derived indexes have no watchers.
func (x *Txn) Notify() {
	x.queries.Notify()
	x.marks.Notify()
}

// Create writes a new query.
func (x *Txn) Create(q Query) error {
	if _, ok := x.queries.Get(q.ID); ok {
		return invalid("raft apply failed: a prepared query with the ID '%s' exists", q.ID)
	}
	q.CreateIndex = x.index
	return x.set(nil, q)
}

// Update replaces a query.
func (x *Txn) Update(q Query) error {
	old, ok := x.queries.Get(q.ID)
	if !ok {
		return missing(q.ID)
	}
	q.CreateIndex = old.CreateIndex
	return x.set(old, q)
}

// Delete removes a query.
func (x *Txn) Delete(id string) error {
	old, ok := x.queries.Delete(id)
	if !ok {
		return missing(id)
	}
	x.unlink(old)
	x.touch()
	return nil
}

// SessionGone removes the queries that are bound to a session.
func (x *Txn) SessionGone(session string) {
	for _, p := range x.bySession.Prefix(sessionKey(session, "")) {
		_ = x.Delete(p.Row.ID) // cannot fail: the query exists
	}
}

func missing(id string) error { return invalid("Cannot modify non-existent prepared query: '%s'", id) }

// set stores q, replacing old unless that is nil. It returns an error if another query has q's
// name.
func (x *Txn) set(old *Query, q Query) error {
	if q.Named() {
		if same, ok := x.byName.Get(fold(q.Name)); ok && same.ID != q.ID {
			return invalid("raft apply failed: name '%s' aliases an existing query name", q.Name)
		}
	}
	if old != nil {
		x.unlink(old)
	}
	q.ModifyIndex = x.index
	x.queries.Set(q.ID, &q)
	x.link(&q)
	x.touch()
	return nil
}

func (x *Txn) touch() { x.marks.Set(markQueries, &LastModified{Name: markQueries, Index: x.index}) }

func (x *Txn) link(q *Query) {
	if q.Named() {
		x.byName.Set(fold(q.Name), q)
	}
	if q.Session != "" {
		x.bySession.Set(sessionKey(q.Session, q.ID), q)
	}
}

func (x *Txn) unlink(q *Query) {
	if q.Named() {
		x.byName.Delete(fold(q.Name))
	}
	if q.Session != "" {
		x.bySession.Delete(sessionKey(q.Session, q.ID))
	}
}

// Load restores a row from a snapshot or from the history. If after is nil, it deletes the
// row. It returns false for rows of other packages.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Query:
		if old, ok := x.queries.Get(r.ID); ok {
			x.unlink(old)
		}
		mvcc.Load(x.queries, r.ID, r, after != nil)
		if after != nil {
			x.link(r)
		}
	case *LastModified:
		mvcc.Load(x.marks, r.Name, r, after != nil)
	default:
		return false
	}
	return true
}
