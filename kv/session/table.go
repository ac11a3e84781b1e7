package session

import (
	"cmp"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// markSessions is the name of the [LastModified] row that holds the index of the last change to any session.
const markSessions = "sessions"

// Table is an immutable set of sessions. [Table.Txn] creates the next version.
type Table struct {
	sessions mvcc.Map[*Session] // by ID
	marks    mvcc.Map[*LastModified]

	// byNode and byCheck are secondary indexes of sessions, and are not persisted. The keys of
	// byNode consist of the node and the session ID. The keys of byCheck consist of the node, the
	// check ID and the session ID.
	byNode, byCheck mvcc.Map[*Session]
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{sessions: mvcc.New[*Session](), marks: mvcc.New[*LastModified](), byNode: mvcc.New[*Session](), byCheck: mvcc.New[*Session]()}
}

// Rows yields every persisted row, ordered by table and key, until yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.sessions, yield) && mvcc.Each(t.marks, yield)
}

func nodeKey(node, id string) string { return lettercase.Lower(node) + "\x00" + id }

func checkKey(node, check, id string) string { return nodeKey(node, check) + "\x00" + id }

// Len is the number of sessions.
func (t Table) Len() int { return t.sessions.Len() }

// Session returns the result of a [Query], and the session's index. If the session does not exist,
// it returns the index of the last change to any session.
func (t Table) Session(q *Query, w *mvcc.Watch) (*Session, uint64) {
	if s, ok := t.sessions.Get(q.ID, w); ok {
		return s, s.ModifyIndex
	}
	return nil, t.index(nil)
}

// List returns the result of a [List], and the index of the last change to any session.
func (t Table) List(q *List, w *mvcc.Watch) ([]*Session, uint64) {
	from, prefix := t.sessions, ""
	if q.Node != "" {
		from, prefix = t.byNode, nodeKey(q.Node, "")
	}
	return mvcc.Collect(from, prefix, nil), t.index(w)
}

func (t Table) index(w *mvcc.Watch) uint64 {
	if m, ok := t.marks.Get(markSessions, w); ok {
		return m.Index
	}
	return 1
}

// Txn builds the next version of a [Table]. To roll a transaction back, discard it. It changes only
// sessions; package agent/state applies the effects on other tables, such as releasing locks.
type Txn struct {
	sessions        *mvcc.Txn[*Session]
	marks           *mvcc.Txn[*LastModified]
	byNode, byCheck *mvcc.Txn[*Session]
	index           uint64
}

// Txn starts a transaction for a Raft index. It records changed rows in j.
func (t Table) Txn(j *mvcc.Journal, index uint64) *Txn {
	return &Txn{sessions: t.sessions.Txn(j), marks: t.marks.Txn(j), byNode: t.byNode.Txn(nil), byCheck: t.byCheck.Txn(nil), index: index}
}

// Continue assigns the following changes to another Raft index.
func (x *Txn) Continue(index uint64) { x.index = index }

// Commit returns the next version of the table.
func (x *Txn) Commit() Table {
	return Table{sessions: x.sessions.Commit(), marks: x.marks.Commit(), byNode: x.byNode.Commit(), byCheck: x.byCheck.Commit()}
}

// Notify wakes the watchers of changed rows. The derived indexes have no watchers.
func (x *Txn) Notify() {
	x.sessions.Notify()
	x.marks.Notify()
}

// Session returns a session, or nil.
func (x *Txn) Session(id string) *Session {
	s, _ := x.sessions.Get(id)
	return s
}

// On returns the sessions of a node, ordered by ID.
func (x *Txn) On(node string) []*Session { return mvcc.RowsOf(x.byNode.Prefix(nodeKey(node, ""))) }

// LinkedTo returns the sessions that depend on a check, ordered by ID.
func (x *Txn) LinkedTo(node, check string) []*Session {
	return mvcc.RowsOf(x.byCheck.Prefix(checkKey(node, check, "")))
}

// Create writes a new session.
func (x *Txn) Create(s Session) *Session {
	s.CreateIndex, s.ModifyIndex = x.index, x.index
	x.sessions.Set(s.ID, &s)
	x.link(&s)
	x.touch()
	return &s
}

// Delete removes a session, and reports whether it existed.
func (x *Txn) Delete(id string) bool {
	old, ok := x.sessions.Delete(id)
	if ok {
		x.unlink(old)
		x.touch()
	}
	return ok
}

func (x *Txn) touch() { x.marks.Set(markSessions, &LastModified{Name: markSessions, Index: x.index}) }

func (x *Txn) link(s *Session) {
	x.byNode.Set(nodeKey(s.Node, s.ID), s)
	for check := range s.Linked() {
		x.byCheck.Set(checkKey(s.Node, check, s.ID), s)
	}
}

func (x *Txn) unlink(s *Session) {
	x.byNode.Delete(nodeKey(s.Node, s.ID))
	for check := range s.Linked() {
		x.byCheck.Delete(checkKey(s.Node, check, s.ID))
	}
}

// Load restores a row from a snapshot or from the history. If after is nil, it deletes the
// row. It returns false for rows of other packages.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Session:
		if old := x.Session(r.ID); old != nil {
			x.unlink(old)
		}
		mvcc.Load(x.sessions, r.ID, r, after != nil)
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
