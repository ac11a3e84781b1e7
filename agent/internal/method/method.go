// Package method declares the RPCs that are neither queries nor commands of the replicated state. It
// also decides, for all requests to servers, when a retry is safe, and holds the failover loop.
package method

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Method is the declaration of an RPC. Declarations that share a number differ only in their kind.
type Method struct {
	// Number is the first byte of a request. It is never changed or reused.
	Number  byte
	Kind    Kind
	Callers Callers
}

// Callers is a set of agents that may call a method. Servers of this cluster always may.
type Callers uint8

// Kinds of callers. Client agents can be told from servers only with verify_server_hostname.
const (
	Servers Callers = 1 << iota
	ClientAgents
	OtherDatacenters

	local    = Servers | ClientAgents
	everyone = local | OtherDatacenters
)

// First is the lowest number of a method. Queries of the state have lower ones.
const First = 0xE0

// The declarations. Each comment gives the request, and then the response.
var (
	// One byte, 1 if a quorum must confirm; the leader's commit index in 8 bytes.
	Committed = Method{0xE0, Read, local}
	// Nothing, or a Raft index in 8 bytes; the server's status as JSON, with its hash at that index.
	Stats = Method{0xE1, Read, everyone}
	// The nonce of a server that may vote again; nothing.
	Admit = Method{0xE2, Change, Servers}
	// Nothing; a stream that stays open while both sides run.
	Keepalive = Method{0xE3, Stream, local}
	// An operator request as JSON; its result as JSON.
	OperatorRead   = Method{0xE4, Read, everyone}
	OperatorChange = Method{0xE4, Change, everyone}
	// Nothing; a snapshot file.
	Save = Method{0xE5, Stream, everyone}
	// An upload ID and the next chunk of a snapshot file; the size so far in 8 bytes.
	Upload = Method{0xE6, Change, everyone}
	// An upload ID; nothing.
	Restore = Method{0xE7, Change, everyone}
	// Nothing; the leader's node ID, if the caller from another datacenter may restore.
	RestoreTarget = Method{0xE7, Read, everyone}
	// A Raft index in 8 bytes; the leader's state as of that index or later.
	State = Method{0xE8, Stream, Servers}
	// Nothing; the leader and the peers as JSON.
	Status = Method{0xE9, Read, everyone}
	// A step towards the first Raft configuration as JSON; its result as JSON.
	Bootstrap = Method{0xEA, Change, Servers}
	// Names of members as JSON; those that respond to pings.
	Reach = Method{0xEB, Read, Servers}
	// Nothing; the diagnosis of the datacenter as JSON.
	Examine = Method{0xEC, Read, everyone}
	// An agent's response to a survey as JSON; nothing.
	Report = Method{0xED, Read, local}
	// A request for another datacenter, which carries its own kind; its response.
	Relay = Method{0xEF, Change, local}
	// Nothing; metadata that says whether a leader is known.
	Probe = Method{0xF0, Read, everyone}
	// A user event as JSON; the event as it was broadcast.
	FireEvent = Method{0xF1, Change, everyone}
	// Nothing; the known datacenters as JSON, nearest first.
	Datacenters = Method{0xF2, Read, everyone}
	// Nothing; the WAN coordinates of all servers as JSON.
	Coordinates = Method{0xF4, Read, everyone}
	// An idempotent keyring operation; its result. Both are encrypted with a gossip key.
	Keyring = Method{0xF5, Read, everyone}
	// A request of package subscription; batches of its events.
	Subscribe = Method{0xF6, Stream, local}
	// A further request for an open subscription; nothing.
	Resubscribe = Method{0xF7, Read, local}
	// Checks of a shared node as JSON; one byte for the result of each.
	RunChecks = Method{0xF8, Read, Servers}
	// The checksum of a result that the caller has, and a query; the differences to its current result.
	Differences = Method{0xF9, Read, local}
	// The same for a list of checks, nodes, instances or services. It has its own number so that a server
	// before 0.7 rejects it at once, instead of after the wait.
	ListDifferences = Method{0xFE, Read, local}
	// The request of Restore, or nothing to learn whether the server has this method; the report of that restore,
	// which does not take place. It is no Read, because it uses up the upload and can take as long as a restore.
	DryRestore = Method{0xFB, Change, everyone}
	// A request for the consumers of a service as JSON; empty heartbeats, and then the result as JSON in chunks.
	Consumers = Method{0xFC, Stream, everyone}
	// An agent's consumers of a service as JSON; nothing.
	ConsumerReport = Method{0xFD, Read, local}
	// A node or an instance and a maximum age as JSON; the findings of its checks as JSON.
	Recheck = Method{0xFA, Read, everyone}
)

// All lists the declarations.
var All = []Method{
	Committed, Stats, Admit, Keepalive, OperatorRead, OperatorChange, Save, Upload, Restore, RestoreTarget,
	State, Status, Bootstrap, Reach, Examine, Report, Relay, Probe, FireEvent, Datacenters, Coordinates, Keyring,
	Subscribe, Resubscribe, RunChecks, Differences, ListDifferences, DryRestore, Consumers, ConsumerReport, Recheck,
}

// Request returns the encoded request with the given body.
func (m Method) Request(body ...[]byte) []byte {
	return slices.Concat(append([][]byte{{m.Number}}, body...)...)
}

// Expires reports whether an encoded request would do harm if it arrived after its caller had given up.
func Expires(request []byte) bool {
	return len(request) > 0 && slices.Contains([]byte{OperatorChange.Number, Restore.Number, FireEvent.Number}, request[0])
}

// Authorize checks that the sender of a request may call its method. Only servers of this cluster
// may call one that is not declared.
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
