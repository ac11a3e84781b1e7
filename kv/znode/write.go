package znode

import (
	"fmt"
	"slices"
	"strings"
)

// Write executes the requests of c in order. A request that fails, or that only checks versions,
// does not advance the zxid.
func (x *Txn) Write(c *Write) *Written {
	var outcomes []Outcome
	for i := range c.Batches {
		b := &c.Batches[i]
		code := x.checkSession(b.Session)
		for _, r := range b.Requests {
			outcome := Outcome{Code: code}
			if code == OK {
				outcome = x.request(b, r, c.Quota)
			}
			outcomes = append(outcomes, outcome)
		}
	}
	x.flush()
	return &Written{Zxid: x.counter.Zxid, Outcomes: outcomes}
}

func (x *Txn) request(b *Batch, r Request, quota int64) Outcome {
	start := x.savepoint()
	x.nextZxid()
	results := make([]OpResult, len(r))
	for i := range r {
		op := &r[i]
		n, code := x.operation(b, op)
		if code == OK && x.bytes > max(quota, start.bytes) {
			code = QuotaExceeded
		}
		if code != OK {
			x.rollback(start)
			return Outcome{Code: code, Failed: i}
		}
		results[i].Suffix = strings.TrimPrefix(n.Path, op.Path)
		if op.WantStat {
			results[i].Stat = new(x.counter.visible(n, x.node).Stat())
		}
	}
	if len(x.undo) == start.undo {
		x.rollback(start)
	}
	return Outcome{Results: results}
}

// operation executes op and returns its node. Clients can observe the order of the checks, so
// it is the same as ZooKeeper's.
func (x *Txn) operation(b *Batch, op *Op) (*Node, Code) {
	switch code := x.importRefusal(op); {
	case code != OK:
		return nil, code
	case op.Verb == Create:
		return x.create(b, op)
	case op.Verb == Delete:
		return x.delete(b.Caller, op)
	case op.Verb == SetData:
		return x.setData(b.Caller, op)
	case op.Verb == SetACL:
		return x.setACL(b.Caller, op)
	case op.Verb == Check:
		return x.target(b.Caller, op, PermRead)
	case op.Verb == Fail && op.Code != OK:
		return nil, op.Code
	}
	return nil, Unimplemented
}

// nextSuffix returns the suffix that a sequential node at a path would get.
func (x *Txn) nextSuffix(path string) string {
	if parent := x.node(Parent(path)); parent != nil {
		return fmt.Sprintf("%010d", parent.Sequence)
	}
	return ""
}

func (x *Txn) create(b *Batch, op *Op) (*Node, Code) {
	parent, code := x.parent(b.Caller, op.Path, PermCreate)
	if code != OK {
		return nil, code
	}
	path := op.Path
	if op.Sequential {
		path += fmt.Sprintf("%010d", parent.Sequence)
	}
	switch {
	case !ValidPath(path):
		return nil, BadArguments
	case x.node(path) != nil:
		return nil, NodeExists
	case parent.Owner != 0:
		return nil, NoChildrenForEphemerals
	}
	zxid := x.counter.Zxid
	n := &Node{
		Path: path, Data: op.Data, ACL: op.ACL, TTL: op.TTL, Container: op.Container,
		Czxid: zxid, Mzxid: zxid, Pzxid: zxid, Ctime: x.at, Mtime: x.at,
	}
	if op.Ephemeral {
		n.Owner = b.Session.ID
	}
	x.stage(nil, n)
	x.emit(NodeCreated, n)
	x.countChild(parent, +1)
	return n, OK
}

func (x *Txn) delete(c Caller, op *Op) (*Node, Code) {
	if slices.ContainsFunc(builtins, func(n *Node) bool { return n.Path == op.Path }) {
		return nil, BadArguments
	}
	if _, code := x.parent(c, op.Path, PermDelete); code != OK {
		return nil, code
	}
	n := x.node(op.Path)
	switch {
	case n == nil:
		return nil, NoNode
	case !op.expects(n):
		return nil, BadVersion
	case n.NumChildren > 0:
		return nil, NotEmpty
	}
	x.remove(n)
	return n, OK
}

// remove deletes a childless node.
func (x *Txn) remove(n *Node) {
	x.stage(n, nil)
	x.emit(NodeDeleted, n)
	if parent := x.node(Parent(n.Path)); parent != nil { // a snapshot that was edited by hand may lack the parent
		x.countChild(parent, -1)
	}
}

// countChild records that a child was created (+1) or deleted (-1).
func (x *Txn) countChild(parent *Node, delta int32) {
	n := *parent
	n.Pzxid = x.counter.Zxid
	n.NumChildren += delta
	n.Sequence += max(delta, 0)
	x.stage(parent, &n)
	x.emit(ChildrenChanged, &n)
}

func (x *Txn) setData(c Caller, op *Op) (*Node, Code) {
	old, code := x.target(c, op, PermWrite)
	if code != OK {
		return nil, code
	}
	n := *old
	n.Data, n.Mzxid, n.Mtime = op.Data, x.counter.Zxid, x.at
	n.Version++
	x.stage(old, &n)
	x.emit(DataChanged, &n)
	return &n, OK
}

func (x *Txn) setACL(c Caller, op *Op) (*Node, Code) {
	old, code := x.target(c, op, PermAdmin)
	if code != OK {
		return nil, code
	}
	n := *old
	n.ACL = op.ACL
	n.Aversion++
	x.stage(old, &n)
	return &n, OK
}

// parent returns the parent node of path. The code is OK only if the parent exists and the caller
// has perm on it.
func (x *Txn) parent(c Caller, path string, perm Perm) (*Node, Code) {
	if !HasParent(path) {
		return nil, BadArguments
	}
	n := x.node(Parent(path))
	return n, c.Check(n, perm)
}

// target returns the node at op.Path. The code is OK only if the node exists, the caller has perm
// on it, and it has the version that op expects.
func (x *Txn) target(c Caller, op *Op, perm Perm) (*Node, Code) {
	if !ValidPath(op.Path) {
		return nil, BadArguments
	}
	n := x.node(op.Path)
	code := c.Check(n, perm)
	if code == OK && !op.expects(n) {
		code = BadVersion
	}
	return n, code
}

// expects reports whether n has the version that op requires.
func (op *Op) expects(n *Node) bool {
	version := n.Version
	if op.Verb == SetACL {
		version = n.Aversion
	}
	return op.Version == -1 || op.Version == version
}
