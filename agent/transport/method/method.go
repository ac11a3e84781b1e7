// Package method declares the RPCs that are neither queries nor commands of the replicated state.
// For all requests to servers, it also decides when a retry is safe, and provides the loop that
// fails over between servers.
//
// For example, a client agent serves GET /v1/status/leader by passing [Status] to
// route.Router.Call, which sends it to a server. If that server does not respond, [Failover.Run]
// tries the next one, because Status is a read. The server checks the caller with [Authorize]
// before it responds. These methods travel in the same RPC as queries, and their numbers tell them
// apart.
//
// [Kind.Retry] is the only place that decides whether a failed request is sent again. If the
// outcome of a command is unknown, store.Store repeats it under the same ID instead; see package
// attempt.
package method

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Method is the declaration of an RPC. Two declarations may share a number if they need different
// retry rules, as Restore and RestoreTarget do.
type Method struct {
	// Number is the first byte of a request. It is never changed or reused.
	Number  byte
	Kind    Kind
	Callers Callers
}

// Callers is the set of agent types that may call a method. Servers of this cluster may call every
// method.
type Callers uint8

// These are the types of callers. A server can distinguish client agents from servers only if
// verify_server_hostname is enabled.
const (
	Servers Callers = 1 << iota
	ClientAgents
	OtherDatacenters

	local    = Servers | ClientAgents
	everyone = local | OtherDatacenters
)

// First is the lowest method number. Lower numbers identify queries of the replicated state.
const First = 0xE0

// These are the declarations of all methods.
var (
	// Committed returns the leader's commit index, in 8 bytes. The request is one byte, which is 1
	// if a quorum must confirm the leadership.
	Committed = Method{0xE0, Read, local}
	// Stats returns the server's status as JSON. If the request has a Raft index, in 8 bytes, the
	// status includes the hash of the server's state at that index.
	Stats = Method{0xE1, Read, everyone}
	// Admit allows a server that started without Raft state to vote. The request is that server's
	// nonce, and the response is empty.
	Admit = Method{0xE2, Change, Servers}
	// Keepalive opens a stream that stays open for as long as both agents run. A client agent
	// sends the request of Witness, and gets a stream of responses to it. A server's request is
	// empty.
	Keepalive = Method{0xE3, Stream, local}
	// OperatorRead and OperatorChange perform an operator request. The request and its result are
	// JSON.
	OperatorRead   = Method{0xE4, Read, everyone}
	OperatorChange = Method{0xE4, Change, everyone}
	// Save streams a snapshot file. The request is empty.
	Save = Method{0xE5, Stream, everyone}
	// Upload sends one chunk of a snapshot file to the leader. The request is an upload ID followed
	// by the chunk. The response is the upload's size so far, in 8 bytes.
	Upload = Method{0xE6, Change, everyone}
	// Restore restores an uploaded snapshot. The request is the upload ID, followed by any options.
	// The response is a report as JSON.
	Restore = Method{0xE7, Change, everyone}
	// RestoreTarget returns the leader's node ID to a caller from another datacenter, if that
	// caller may restore snapshots. The request is empty.
	RestoreTarget = Method{0xE7, Read, everyone}
	// State streams the leader's state. The request is a Raft index, in 8 bytes, and the state is
	// at least as new as that index.
	State = Method{0xE8, Stream, Servers}
	// Status returns the leader and the Raft peers as JSON. The request is empty.
	Status = Method{0xE9, Read, everyone}
	// Bootstrap performs one step of the agreement on a cluster's first Raft configuration. The
	// request and its result are JSON.
	Bootstrap = Method{0xEA, Change, Servers}
	// Reach asks a server to ping gossip members. The request lists their names as JSON, and the
	// response lists those that replied.
	Reach = Method{0xEB, Read, Servers}
	// Examine returns the diagnosis of the datacenter as JSON. The request is empty.
	Examine = Method{0xEC, Read, everyone}
	// Report delivers an agent's response to a survey of "muster doctor", as JSON. The response is
	// empty.
	Report = Method{0xED, Read, local}
	// Relay asks a server to pass a request on to another datacenter, and returns the response. The
	// enclosed request carries its own Kind.
	Relay = Method{0xEF, Change, local}
	// Probe tests whether a server responds and knows a leader. The request is empty, and the
	// response has only metadata.
	Probe = Method{0xF0, Read, everyone}
	// FireEvent broadcasts a user event. The request is the event as JSON, and the response is the
	// event as it was broadcast.
	FireEvent = Method{0xF1, Change, everyone}
	// Datacenters returns the known datacenters as JSON, the nearest first. The request is empty.
	Datacenters = Method{0xF2, Read, everyone}
	// Coordinates returns the WAN coordinates of all servers as JSON. The request is empty.
	Coordinates = Method{0xF4, Read, everyone}
	// Keyring performs an idempotent operation on the gossip keyring. The request and its result
	// are encrypted with a gossip key.
	Keyring = Method{0xF5, Read, everyone}
	// Subscribe opens a subscription, and streams batches of its events. Package subscription
	// defines the request and the events.
	Subscribe = Method{0xF6, Stream, local}
	// Resubscribe adds queries to a subscription that is already open, or removes queries from it.
	// The response is empty.
	Resubscribe = Method{0xF7, Read, local}
	// RunChecks asks a server to run health checks of a shared node, which is a catalog node that
	// several servers maintain together. The request lists the checks as JSON, and the response has
	// one byte for the result of each. An entry can instead ask whether a check has seen its port
	// close.
	RunChecks = Method{0xF8, Read, Servers}
	// Differences returns only the changes to a query's result. The request is the checksum of the
	// result that the caller has, followed by the query.
	Differences = Method{0xF9, Read, local}
	// ListDifferences is like Differences, for a list of checks, nodes, instances or services.
	ListDifferences = Method{0xFE, Read, local}
	// DryRestore takes the request of Restore and returns its report, but restores nothing. Its
	// Kind is not Read, because it consumes the upload and can take as long as a restore.
	DryRestore = Method{0xFB, Change, everyone}
	// Consumers finds the consumers of a service. The request is JSON. The server streams empty
	// heartbeats, and then the result as JSON in chunks.
	Consumers = Method{0xFC, Stream, everyone}
	// ConsumerReport delivers the consumers of a service that one agent knows, as JSON. The
	// response is empty.
	ConsumerReport = Method{0xFD, Read, local}
	// Recheck returns the findings of the health checks of a node or an instance, as JSON. The
	// request names that node or instance and a maximum age, also as JSON.
	Recheck = Method{0xFA, Read, everyone}
	// Witness compares what a client agent has seen of its cluster with a server's data. The request
	// and its result are JSON.
	Witness = Method{0xFF, Read, local}
	// FindOriginal returns the address at which another agent responds under the caller's name. The
	// request and its result are JSON.
	FindOriginal = Method{0xF3, Read, local}
)

// All lists the declarations.
var All = []Method{
	Committed, Stats, Admit, Keepalive, OperatorRead, OperatorChange, Save, Upload, Restore, RestoreTarget,
	State, Status, Bootstrap, Reach, Examine, Report, Relay, Probe, FireEvent, Datacenters, Coordinates, Keyring,
	Subscribe, Resubscribe, RunChecks, Differences, ListDifferences, DryRestore, Consumers, ConsumerReport, Recheck,
	Witness, FindOriginal,
}

// Request returns the encoded request with the given body.
func (m Method) Request(body ...[]byte) []byte {
	return slices.Concat(append([][]byte{{m.Number}}, body...)...)
}

// Expires reports whether an encoded request would do harm if it arrived after its caller had given up.
func Expires(request []byte) bool {
	return len(request) > 0 && slices.Contains([]byte{OperatorChange.Number, Restore.Number, FireEvent.Number}, request[0])
}

// Authorize returns an error unless the sender of r may call the requested method. An undeclared
// method may be called only by servers of this cluster.
func Authorize(r *rpc.QueryRequest) error {
	callers := Servers
	if i := slices.IndexFunc(All, func(m Method) bool { return m.Number == r.Query[0] }); i >= 0 {
		callers = All[i].Callers
	}
	switch {
	case r.Client && callers&ClientAgents == 0:
		return &mvcc.Error{Code: mvcc.Denied, Text: "this RPC requires a server certificate (verify_server_hostname)"}
	case r.Remote && callers&OtherDatacenters == 0:
		return &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("RPC %#x is not available to other datacenters", r.Query[0])}
	}
	return nil
}
