package znode

// Code is a ZooKeeper error code.
type Code int32

// The error codes that Muster returns.
const (
	OK                      Code = 0
	RuntimeInconsistency    Code = -2
	MarshallingError        Code = -5
	Unimplemented           Code = -6
	BadArguments            Code = -8
	NoNode                  Code = -101
	NoAuth                  Code = -102
	BadVersion              Code = -103
	NoChildrenForEphemerals Code = -108
	NodeExists              Code = -110
	NotEmpty                Code = -111
	SessionExpired          Code = -112
	InvalidACL              Code = -114
	AuthFailed              Code = -115
	SessionMoved            Code = -118
	NoWatcher               Code = -121
	ReconfigDisabled        Code = -123
	QuotaExceeded           Code = -125
	OperationTimeout        Code = -7
)

// Verb is the kind of an [Op]. The values are stored in the Raft log.
type Verb int32

// The kinds of operation.
const (
	Create Verb = iota + 1
	Delete
	SetData
	SetACL
	Check
	// Fail stands in for an operation that was found invalid before it reached the log, and fails
	// with [Op.Code]. It stays in the request because an earlier operation may fail first, and the
	// client must then get that earlier error.
	Fail
)

// Op is an operation on one node.
type Op struct {
	Verb Verb   `codec:"Verb"`
	Path string `codec:"Path"`
	Data []byte `codec:"Data"`
	// ACL is the list that Create or SetACL stores. It must be a result of [Caller.Resolve].
	ACL ACL `codec:"ACL,omitempty"`
	// Version is the expected version, or -1 for any. Create ignores it.
	Version int32 `codec:"Version,omitempty"`

	// Sequential, Ephemeral, Container and TTL describe the node that Create creates. TTL is in
	// milliseconds.
	Sequential bool  `codec:"Sequential,omitempty"`
	Ephemeral  bool  `codec:"Ephemeral,omitempty"`
	Container  bool  `codec:"Container,omitempty"`
	TTL        int64 `codec:"TTL,omitempty"`

	// WantStat asks for the node's metadata in the result.
	WantStat bool `codec:"WantStat,omitempty"`
	// Code is the error that an operation with the verb [Fail] returns.
	Code Code `codec:"Code,omitempty"`
}

// Request is a list of operations that succeed or fail together, and share a zxid.
type Request []Op

// Batch holds consecutive requests of one connection.
type Batch struct {
	Session  SessionRef `codec:"Session"`
	Caller   Caller     `codec:"Caller"`
	Requests []Request  `codec:"Requests"`
}

// Write is the command that executes clients' requests in order. It returns a [Written].
type Write struct {
	Batches []Batch `codec:"Batches"`
	// Quota is the limit for [Table.Bytes], which the leader copies from its configuration.
	Quota int64 `codec:"Quota"`
}

// Written is the result of a [Write].
type Written struct {
	// Zxid is the table's zxid after the command.
	Zxid int64 `codec:"Zxid"`
	// Outcomes has an element for each request of each batch.
	Outcomes []Outcome `codec:"Outcomes"`
}

// Outcome is the result of a [Request].
type Outcome struct {
	// Code is [OK], or the error of the operation that failed. Failed is the index of that
	// operation in the request.
	Code   Code `codec:"Code,omitempty"`
	Failed int  `codec:"Failed,omitempty"`
	// Results has an element for each operation if Code is [OK].
	Results []OpResult `codec:"Results,omitempty"`
}

// OpResult is the result of a successful [Op].
type OpResult struct {
	// Suffix is what was appended to the path of a sequential node.
	Suffix string `codec:"Suffix,omitempty"`
	Stat   *Stat  `codec:"Stat,omitempty"`
}
