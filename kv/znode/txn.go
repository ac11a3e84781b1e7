package znode

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// EventType is the kind of an [Event].
type EventType int32

// The types of node events have ZooKeeper's values.
const (
	NodeCreated EventType = iota + 1
	NodeDeleted
	DataChanged
	ChildrenChanged
	// EpochEnded reports that a session was closed, expired or moved to another connection.
	EpochEnded EventType = -1
)

// Event is a change that client connections are told about: a change to a node, which can trigger
// watches, or the end of a session's connection.
type Event struct {
	Type EventType
	// Path and ACL are those of the node at the time of the event.
	Path string
	ACL  ACL
	// Epoch is the [Session.Epoch] that has ended. It is set only for [EpochEnded].
	Epoch int64
}

// Txn builds the next [Table]. To roll it back, discard it without calling Commit.
//
// A command first stages its changes to nodes, and stores them only when it ends. A failed request
// can therefore be undone without affecting the other requests in the same log entry.
type Txn struct {
	nodes, ephemerals, due *mvcc.Txn[*Node]
	sessions               *mvcc.Txn[*Session]
	counters               *mvcc.Txn[*Counter]

	index        uint64
	at           int64
	counter      Counter
	bytes        int64
	sessionCount int
	events       []Event

	staged map[string]*Node // keyed by path; the value is nil for a deleted node
	undo   []replaced
}

// replaced records which node, if any, was at a path before a staged change.
type replaced struct {
	path string
	node *Node
}

// Txn starts a transaction for a Raft index and the leader's time in Unix milliseconds. It
// records changed rows in j.
func (t *Table) Txn(j *mvcc.Journal, index uint64, at int64) *Txn {
	return &Txn{
		nodes: t.nodes.Txn(j), sessions: t.sessions.Txn(j), counters: t.counters.Txn(j),
		ephemerals: t.ephemerals.Txn(nil), due: t.due.Txn(nil),
		index: index, at: at, counter: t.counter, bytes: t.bytes, sessionCount: t.sessions.Len(),
		staged: map[string]*Node{},
	}
}

// Commit returns the next version of the table.
func (x *Txn) Commit() *Table {
	return &Table{
		nodes: x.nodes.Commit(), sessions: x.sessions.Commit(), counters: x.counters.Commit(),
		ephemerals: x.ephemerals.Commit(), due: x.due.Commit(), counter: x.counter, bytes: x.bytes,
	}
}

// Notify wakes the blocking queries on changed rows.
func (x *Txn) Notify() {
	x.nodes.Notify()
	x.sessions.Notify()
	x.counters.Notify()
	x.ephemerals.Notify()
	x.due.Notify()
}

// Events returns the transaction's events in order.
func (x *Txn) Events() []Event { return x.events }

// Load restores a row from a snapshot. If after is nil, it deletes the row. It returns false
// for rows of other packages.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Node:
		n, _ := after.(*Node)
		x.bytes += n.size() - x.node(r.Path).size()
		x.store(r.Path, n)
	case *Session:
		s, _ := after.(*Session)
		x.storeSession(r.ID, s)
	case *Counter:
		mvcc.Load(x.counters, counterKey, r, after != nil)
		x.counter = *r
		if after == nil {
			x.counter = Counter{}
		}
	default:
		return false
	}
	return true
}

// node returns the node at a path, including staged changes, or nil.
func (x *Txn) node(path string) *Node {
	n, ok := x.staged[path]
	if !ok {
		n, _ = x.nodes.Get(nodeKey(path))
	}
	return n
}

// stage records the replacement of the node old with n, which flush later stores. old is nil for a
// creation, and n is nil for a deletion.
func (x *Txn) stage(old, n *Node) {
	if n != nil {
		n.Index = x.index
	}
	either := cmp.Or(n, old)
	if either.Owner != 0 && (old == nil || n == nil) {
		x.counter.SessionIndex = x.index
	}
	x.staged[either.Path] = n
	x.undo = append(x.undo, replaced{either.Path, old})
	x.bytes += n.size() - old.size()
}

func (x *Txn) emit(t EventType, n *Node) {
	x.events = append(x.events, Event{Type: t, Path: n.Path, ACL: n.ACL})
}

// savepoint is a position in a transaction's staged changes.
type savepoint struct {
	undo, events int
	counter      Counter
	bytes        int64
}

func (x *Txn) savepoint() savepoint {
	return savepoint{len(x.undo), len(x.events), x.counter, x.bytes}
}

func (x *Txn) rollback(to savepoint) {
	for _, r := range slices.Backward(x.undo[to.undo:]) {
		x.staged[r.path] = r.node
	}
	x.undo, x.events, x.counter, x.bytes = x.undo[:to.undo], x.events[:to.events], to.counter, to.bytes
}

// nextZxid advances the zxid for a new change.
func (x *Txn) nextZxid() {
	x.counter.Zxid++
	x.counter.Index = x.index
}

// flush ends a command. It stores each staged node once, and the counter if it changed.
func (x *Txn) flush() {
	for _, r := range x.undo {
		if n, ok := x.staged[r.path]; ok {
			x.store(r.path, n)
			delete(x.staged, r.path)
		}
	}
	clear(x.staged)
	x.undo = nil
	if old, _ := x.counters.Get(counterKey); x.counter != *cmp.Or(old, &Counter{}) {
		x.counters.Set(counterKey, new(x.counter))
	}
}

// store writes the row of a path, or deletes it if n is nil.
func (x *Txn) store(path string, n *Node) {
	var old *Node
	if n == nil {
		old, _ = x.nodes.Delete(nodeKey(path))
	} else {
		old, _ = x.nodes.Set(nodeKey(path), n)
	}
	if old != nil {
		x.setIndexed(old, false)
	}
	if n != nil {
		x.setIndexed(n, true)
	}
}

// setIndexed adds a node to the derived maps or removes it from them.
func (x *Txn) setIndexed(n *Node, indexed bool) {
	if n.Owner != 0 {
		mvcc.Load(x.ephemerals, numberKey(n.Owner)+n.Path, n, indexed)
	}
	if at, ok := n.due(); ok {
		mvcc.Load(x.due, numberKey(at)+n.Path, n, indexed)
	}
}
