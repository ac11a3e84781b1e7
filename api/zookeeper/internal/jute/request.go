package jute

import (
	"cmp"

	"github.com/muster-sd/muster/kv/znode"
)

// Opcode is the type of a request.
type Opcode int32

// The opcodes of the client protocol.
const (
	CloseSession         Opcode = -11
	Error                Opcode = -1
	Create               Opcode = 1
	Delete               Opcode = 2
	Exists               Opcode = 3
	GetData              Opcode = 4
	SetData              Opcode = 5
	GetACL               Opcode = 6
	SetACL               Opcode = 7
	GetChildren          Opcode = 8
	Sync                 Opcode = 9
	Ping                 Opcode = 11
	GetChildren2         Opcode = 12
	Check                Opcode = 13
	Multi                Opcode = 14
	Create2              Opcode = 15
	Reconfig             Opcode = 16
	CheckWatches         Opcode = 17
	RemoveWatches        Opcode = 18
	CreateContainer      Opcode = 19
	CreateTTL            Opcode = 21
	MultiRead            Opcode = 22
	Auth                 Opcode = 100
	SetWatches           Opcode = 101
	SASL                 Opcode = 102
	GetEphemerals        Opcode = 103
	GetAllChildrenNumber Opcode = 104
	SetWatches2          Opcode = 105
	AddWatch             Opcode = 106
	WhoAmI               Opcode = 107
)

var opcodeNames = map[Opcode]string{
	Create: "create", Create2: "create", CreateContainer: "create", CreateTTL: "create",
	Delete: "delete", SetData: "set_data", SetACL: "set_acl", Check: "check", Multi: "multi",
	Exists: "exists", GetData: "get_data", GetACL: "get_acl", MultiRead: "multi_read",
	GetChildren: "get_children", GetChildren2: "get_children",
	GetEphemerals: "get_ephemerals", GetAllChildrenNumber: "get_all_children_number",
	AddWatch: "add_watch", CheckWatches: "check_watches", RemoveWatches: "remove_watches",
	SetWatches: "set_watches", SetWatches2: "set_watches",
	Sync: "sync", Ping: "ping", Auth: "auth", WhoAmI: "who_am_i", CloseSession: "close_session",
}

// String returns the opcode's label in metrics. Variants of one request, such as Create and
// Create2, have the same label.
func (o Opcode) String() string { return cmp.Or(opcodeNames[o], "unsupported") }

// creates reports whether the opcode is a variant of create.
func (o Opcode) creates() bool {
	return o == Create || o == Create2 || o == CreateContainer || o == CreateTTL
}

// Writes reports whether requests with the opcode are executed through the log.
func (o Opcode) Writes() bool { return o == Multi || o == SetACL || o.partOf(Multi) }

// partOf reports whether a [Multi] or [MultiRead] can contain the opcode.
func (o Opcode) partOf(multi Opcode) bool {
	if multi == MultiRead {
		return o == GetData || o == GetChildren
	}
	return o.creates() || o == Delete || o == SetData || o == Check
}

// Handshake is the first frame in each direction.
type Handshake struct {
	// Timeout is in milliseconds. In a response, zero means that the session has expired.
	Timeout  int32
	Session  int64
	Password []byte
	// Short is true if the frame lacks the final read-only flag. Clients that omit the flag reject
	// a response that has it.
	Short bool
}

// DecodeHandshake decodes a client's first frame. The returned password shares memory with frame.
func DecodeHandshake(frame []byte) (Handshake, error) {
	d := decoder{rest: frame}
	d.int()  // protocol version
	d.long() // last zxid seen
	h := Handshake{Timeout: d.int(), Session: d.long(), Password: d.buffer()}
	h.Short = len(d.rest) == 0
	return h, d.err
}

// Header begins every request after the handshake.
type Header struct {
	// Xid is the client's ID for the request, which the reply repeats.
	Xid    int32
	Opcode Opcode
}

// Request is a decoded request. The opcode determines which fields are set.
type Request struct {
	Header

	Path string
	// Data is a node's data, or the credential of an [Auth] or [SASL] request. It shares memory
	// with the frame.
	Data    []byte
	ACL     []znode.Grant
	Version int32
	// Mode is the create mode, the mode of [AddWatch], or the type of watch to check or remove.
	Mode  int32
	TTL   int64
	Watch bool

	Scheme  string
	Parts   []Request
	Watches *Watches
}

// Watches are the watches that a client restores on a new connection.
type Watches struct {
	// Zxid is the last zxid that the client has seen.
	Zxid                                      int64
	Data, Exist, Child, Persistent, Recursive []string
}

// Decode replaces r with the request in a frame. It ignores trailing bytes and the body of an
// unknown opcode.
func (r *Request) Decode(frame []byte) error {
	d := decoder{rest: frame}
	*r = Request{Xid: d.int(), Opcode: Opcode(d.int())}
	r.body(&d)
	return d.err
}

func (r *Request) body(d *decoder) {
	switch r.Opcode {
	case Create, Create2, CreateContainer, CreateTTL:
		r.Path, r.Data, r.ACL, r.Mode, r.TTL = d.string(), d.buffer(), d.acl(), d.int(), -1
		if r.Opcode == CreateTTL {
			r.TTL = d.long()
		}
	case Delete, Check:
		r.Path, r.Version = d.string(), d.int()
	case SetData:
		r.Path, r.Data, r.Version = d.string(), d.buffer(), d.int()
	case SetACL:
		r.Path, r.ACL, r.Version = d.string(), d.acl(), d.int()
	case Exists, GetData, GetChildren, GetChildren2:
		r.Path, r.Watch = d.string(), d.bool()
	case GetACL, Sync, GetEphemerals, GetAllChildrenNumber:
		r.Path = d.string()
	case AddWatch, CheckWatches, RemoveWatches:
		r.Path, r.Mode = d.string(), d.int()
	case SASL:
		r.Data = d.buffer()
	case Auth:
		_, r.Scheme, r.Data = d.int(), d.string(), d.buffer()
	case SetWatches, SetWatches2:
		r.Watches = &Watches{Zxid: d.long(), Data: d.strings(), Exist: d.strings(), Child: d.strings()}
		if r.Opcode == SetWatches2 {
			r.Watches.Persistent, r.Watches.Recursive = d.strings(), d.strings()
		}
	case Multi, MultiRead:
		eachPart(d, r.Opcode, func(part Request) { r.Parts = append(r.Parts, part) })
	}
}

// CountParts returns the number of parts of the request in a frame, without holding them in memory.
func CountParts(frame []byte) (n int) {
	d := decoder{rest: frame}
	d.int()
	if opcode := Opcode(d.int()); opcode == Multi || opcode == MultiRead {
		eachPart(&d, opcode, func(Request) { n++ })
	}
	return n
}

func eachPart(d *decoder, multi Opcode, take func(Request)) {
	for {
		opcode, done, _ := Opcode(d.int()), d.bool(), d.int()
		if done || d.err != nil {
			return
		}
		if !opcode.partOf(multi) {
			d.fail("opcode %d cannot be part of a request with opcode %d", opcode, multi)
			return
		}
		part := Request{Opcode: opcode}
		part.body(d)
		take(part)
	}
}
