package zookeeper

import (
	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

// createModes lists the properties of the new node for each mode number of a create request.
var createModes = []struct{ ephemeral, sequential, container, ttl bool }{
	{},
	{ephemeral: true},
	{sequential: true},
	{ephemeral: true, sequential: true},
	{container: true},
	{ttl: true},
	{ttl: true, sequential: true},
}

// translate converts a write, or a part of a multi, to an operation. It makes the checks that do
// not depend on the tree.
func translate(r *jute.Request, caller znode.Caller, inMulti bool) znode.Op {
	op := znode.Op{Path: r.Path, Data: r.Data, Version: r.Version}
	valid := true
	switch r.Opcode {
	case jute.Delete:
		op.Verb = znode.Delete
	case jute.Check:
		op.Verb, op.WantStat = znode.Check, !inMulti
	case jute.SetData:
		op.Verb, op.WantStat = znode.SetData, true
	case jute.SetACL:
		op.Verb, op.WantStat = znode.SetACL, true
		valid = znode.ValidPath(r.Path)
	default:
		op.Verb, op.WantStat = znode.Create, r.Opcode != jute.Create
		valid = setCreateMode(&op, r) && znode.HasParent(r.Path)
	}
	if !valid {
		return znode.Op{Verb: znode.Fail, Code: znode.BadArguments}
	}
	if op.Verb == znode.Create || op.Verb == znode.SetACL {
		op.ACL, valid = caller.Resolve(r.ACL)
		if !valid {
			return znode.Op{Verb: znode.Fail, Code: znode.InvalidACL}
		}
	}
	return op
}

// setCreateMode copies the mode and TTL of the create request r to op, and reports whether they are
// valid.
func setCreateMode(op *znode.Op, r *jute.Request) bool {
	if r.Mode < 0 || int(r.Mode) >= len(createModes) {
		return false
	}
	mode := createModes[r.Mode]
	op.Ephemeral, op.Sequential, op.Container = mode.ephemeral, mode.sequential, mode.container
	if !mode.ttl {
		return r.TTL < 0
	}
	op.TTL = r.TTL
	return 0 < r.TTL && r.TTL <= maxTTL
}

// resultOpcode returns the opcode of an operation's result in the reply to a multi.
func resultOpcode(op *znode.Op) jute.Opcode {
	switch {
	case op.Verb == znode.Delete:
		return jute.Delete
	case op.Verb == znode.SetData:
		return jute.SetData
	case op.Verb == znode.Check:
		return jute.Check
	case op.WantStat:
		return jute.Create2
	}
	return jute.Create
}
