package zktest

import (
	"encoding/binary"
	"fmt"
)

// Op is an opcode.
type Op int32

// The opcodes that clients send, and Failure, which marks an error in the reply to a multi.
const (
	CloseSession    Op = -11
	Failure         Op = -1
	Create          Op = 1
	Delete          Op = 2
	Exists          Op = 3
	GetData         Op = 4
	SetData         Op = 5
	GetACL          Op = 6
	SetACL          Op = 7
	GetChildren     Op = 8
	Sync            Op = 9
	Ping            Op = 11
	GetChildren2    Op = 12
	Check           Op = 13
	Multi           Op = 14
	Create2         Op = 15
	CheckWatches    Op = 17
	RemoveWatches   Op = 18
	CreateContainer Op = 19
	CreateTTL       Op = 21
	MultiRead       Op = 22
	Auth            Op = 100
	SetWatches      Op = 101
	GetEphemerals   Op = 103
	CountChildren   Op = 104
	SetWatches2     Op = 105
	AddWatch        Op = 106
	WhoAmI          Op = 107
)

var opNames = map[Op]string{
	CloseSession: "closeSession", Failure: "error", Create: "create", Delete: "delete", Exists: "exists",
	GetData: "getData", SetData: "setData", GetACL: "getACL", SetACL: "setACL", GetChildren: "getChildren",
	Sync: "sync", Ping: "ping", GetChildren2: "getChildren2", Check: "check", Multi: "multi", Create2: "create2",
	CheckWatches: "checkWatches", RemoveWatches: "removeWatches", CreateContainer: "createContainer",
	CreateTTL: "createTTL", MultiRead: "multiRead", Auth: "auth", SetWatches: "setWatches",
	GetEphemerals: "getEphemerals", CountChildren: "getAllChildrenNumber", SetWatches2: "setWatches2",
	AddWatch: "addWatch", WhoAmI: "whoAmI",
}

// String returns the name of the opcode, or its number if it has none.
func (op Op) String() string {
	if name, ok := opNames[op]; ok {
		return name
	}
	return fmt.Sprint(int32(op))
}

// The modes of a create request.
const (
	Persistent int32 = iota
	Ephemeral
	Sequential
	EphemeralSequential
	Container
	WithTTL
	SequentialWithTTL
)

const (
	// AnyVersion makes a write unconditional.
	AnyVersion = -1

	readPermission = 1
	allPermissions = 31
)

// Grant is an entry of an ACL.
type Grant struct {
	Permissions int32
	Scheme, ID  string
}

// Open returns the ACL that allows everything.
func Open() []Grant { return []Grant{{allPermissions, "world", "anyone"}} }

// Request is any request. Its opcode selects the fields that are sent.
type Request struct {
	Op      Op
	Path    string
	Data    []byte // nil is sent as null
	ACL     []Grant
	Mode    int32 // create mode of a node, or mode of a watch
	Version int32
	TTL     int64 // in milliseconds
	Watch   bool
	Ops     []Request
	Scheme  string
	Since   int64      // for setWatches, the last zxid that the client has seen
	Watches [][]string // data, existence and child watches; for setWatches2 also persistent and recursive ones
}

// NewNode returns a request to create a node with an open ACL.
func NewNode(path string, mode int32, data []byte) Request {
	return Request{Op: Create2, Path: path, Mode: mode, Data: data, ACL: Open()}
}

// String formats the request for a failure message.
func (r Request) String() string {
	switch r.Op {
	case Multi, MultiRead:
		return fmt.Sprint(r.Op, r.Ops)
	case Create, Create2, CreateContainer, CreateTTL:
		return fmt.Sprintf("%v(%q %.20q mode=%d ttl=%d %v)", r.Op, r.Path, r.Data, r.Mode, r.TTL, r.ACL)
	case Delete, Check, SetData, SetACL:
		return fmt.Sprintf("%v(%q %.20q version=%d %v)", r.Op, r.Path, r.Data, r.Version, r.ACL)
	case AddWatch, CheckWatches, RemoveWatches:
		return fmt.Sprintf("%v(%q mode=%d)", r.Op, r.Path, r.Mode)
	case SetWatches, SetWatches2:
		return fmt.Sprintf("%v(%q)", r.Op, r.Watches)
	case Auth:
		return fmt.Sprintf("%v(%q %q)", r.Op, r.Scheme, r.Data)
	}
	return fmt.Sprintf("%v(%q watch=%v)", r.Op, r.Path, r.Watch)
}

// encoder appends values in the Jute encoding.
type encoder []byte

func (e encoder) int32(v int32) encoder   { return binary.BigEndian.AppendUint32(e, uint32(v)) }
func (e encoder) int64(v int64) encoder   { return binary.BigEndian.AppendUint64(e, uint64(v)) }
func (e encoder) string(v string) encoder { return append(e.int32(int32(len(v))), v...) }

func (e encoder) bool(v bool) encoder {
	if v {
		return append(e, 1)
	}
	return append(e, 0)
}

func (e encoder) bytes(v []byte) encoder {
	if v == nil {
		return e.int32(-1)
	}
	return append(e.int32(int32(len(v))), v...)
}

func (e encoder) acl(acl []Grant) encoder {
	if acl == nil {
		return e.int32(-1)
	}
	e = e.int32(int32(len(acl)))
	for _, g := range acl {
		e = e.int32(g.Permissions).string(g.Scheme).string(g.ID)
	}
	return e
}

// request appends the body of a request.
func (e encoder) request(r Request) encoder {
	switch r.Op {
	case Create, Create2, CreateContainer:
		return e.string(r.Path).bytes(r.Data).acl(r.ACL).int32(r.Mode)
	case CreateTTL:
		return e.string(r.Path).bytes(r.Data).acl(r.ACL).int32(r.Mode).int64(r.TTL)
	case Delete, Check:
		return e.string(r.Path).int32(r.Version)
	case Exists, GetData, GetChildren, GetChildren2:
		return e.string(r.Path).bool(r.Watch)
	case SetData:
		return e.string(r.Path).bytes(r.Data).int32(r.Version)
	case SetACL:
		return e.string(r.Path).acl(r.ACL).int32(r.Version)
	case GetACL, Sync, GetEphemerals, CountChildren:
		return e.string(r.Path)
	case AddWatch, CheckWatches, RemoveWatches:
		return e.string(r.Path).int32(r.Mode)
	case Auth:
		return e.int32(0).string(r.Scheme).bytes(r.Data)
	case Multi, MultiRead:
		for _, op := range r.Ops {
			e = e.int32(int32(op.Op)).bool(false).int32(-1).request(op)
		}
		return e.int32(-1).bool(true).int32(-1)
	case SetWatches, SetWatches2:
		e = e.int64(r.Since)
		for _, paths := range r.Watches {
			e = e.int32(int32(len(paths)))
			for _, path := range paths {
				e = e.string(path)
			}
		}
	}
	return e
}
