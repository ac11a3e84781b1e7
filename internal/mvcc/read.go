package mvcc

import (
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/attempt"
)

// Mode is the consistency mode of a read.
type Mode uint8

const (
	// Default reads from the leader, which relies on its lease to know that it still leads.
	Default Mode = iota
	// Stale reads from any server, even if that server has no leader.
	Stale
	// Consistent reads from the leader, which first confirms with a quorum that it still leads.
	Consistent
)

// String returns the name of the mode in the X-Consul-Effective-Consistency header.
func (m Mode) String() string {
	switch m {
	case Stale:
		return "stale"
	case Consistent:
		return "consistent"
	default:
		return "leader"
	}
}

// ReadOptions holds the options of a read. The zero value selects a non-blocking read of the
// current state in the agent's own datacenter, with the [Default] consistency mode.
type ReadOptions struct {
	// Token is the secret of the caller's ACL token, which determines what the result may contain.
	// It is empty if the caller has no token.
	Token string
	// Datacenter is the datacenter to read from. Empty means the agent's own datacenter.
	Datacenter string
	// Mode is the requested consistency mode.
	Mode Mode
	// MaxStale limits how far the result of a stale read may lag behind the leader. Zero means no
	// limit.
	MaxStale time.Duration
	// Index makes the read a blocking query if it is not zero. The read then waits until the
	// result's index exceeds Index, or until Wait has elapsed.
	Index uint64
	// Wait is the timeout of a blocking query, including any jitter. It is ignored if Index is
	// zero.
	Wait time.Duration
	// AsOf, if it is not zero, requests the result as it was at an earlier index or time.
	AsOf PointInTime
}

// PointInTime selects the point in the history for a point-in-time read: Index or, if Index is zero, the
// time At.
type PointInTime struct {
	Index uint64
	// At is in Unix milliseconds.
	At int64
	// Here requires the receiving server to respond itself. Otherwise a server whose history is too
	// short may pass the read to a server with a longer history.
	Here bool
}

// Asked reports whether p requests a point-in-time read.
func (p PointInTime) Asked() bool { return p.Index != 0 || p.At != 0 }

// WriteOptions holds the options of a write: its caller and its target datacenter.
type WriteOptions struct {
	// Token is the secret of the caller's ACL token, which determines what the caller may change.
	// It is empty if the caller has no token. It is not stored in the Raft log.
	Token string
	// Datacenter is the datacenter to write to. Empty means the agent's own datacenter.
	Datacenter string
	// Origin identifies the source of the write, and is stored in the Raft log entry.
	Origin Origin
	// Attempt holds the write's ID and expiry on its way to the leader. Front ends leave it empty,
	// because the store that they call assigns it.
	Attempt attempt.Attempt
}

// IsRemote reports whether a request names a datacenter other than the agent's own.
func IsRemote(asked, own string) bool { return asked != "" && !strings.EqualFold(asked, own) }

// CheckDatacenter returns an error of code [NoPath] if a request names another datacenter.
func CheckDatacenter(asked, own string) error {
	if !IsRemote(asked, own) {
		return nil
	}
	return &Error{Code: NoPath, Text: "No path to datacenter"}
}

// Meta is the metadata of a read's result: its index, and how current it is.
type Meta struct {
	// Index is the Raft index of the last change to the result. A client can pass it as
	// [ReadOptions.Index] to wait for the next change. It is never zero.
	Index uint64
	// Epoch is the epoch of the server's state, which changes when a snapshot replaces that state.
	// The same index can stand for different contents in different epochs.
	//
	// For a query about one service or about all nodes, two results are equal if both their Index
	// and their Epoch are equal.
	Epoch uint64
	// KnownLeader reports whether the responding server knows of a leader.
	KnownLeader bool
	// LastContact is the length of time during which the responding server may have missed
	// committed changes. It is zero on a healthy leader.
	LastContact time.Duration
	// Mode is the consistency mode that was actually used.
	Mode Mode
	// Filtered reports whether ACLs removed anything from the result.
	Filtered bool
	// Generation changes whenever the servers may have lost committed writes; see the type
	// [Generation]. Generation and KnownLeader are also set when the read is denied.
	Generation Generation
	// Lineage says which earlier state the server's state descends from, and is sent along with
	// Generation.
	Lineage Lineage
	// Cached is set if no current result is available, and the result instead comes from the
	// agent's discovery cache or from the disk of a starting server. LastContact is then the age of
	// the result.
	Cached bool
	// HeldInstances is the number of instances that the agent has added to the result from its cache,
	// because the servers have lost them in a loss of data. If the read is denied, HeldInstances is the
	// number of such instances that a stale read would return.
	HeldInstances int
	// Pin is set if the result is large, and another agent has sent it. While anything refers to
	// Pin, later reads with the same result share this copy instead of receiving their own. A caller
	// should therefore keep Pin for as long as it uses the result, and no longer, because Pin keeps
	// the result in memory.
	Pin any
}

// Generation identifies a period in which the servers have not accidentally lost committed writes.
// It changes when a new cluster replaces the servers, and when they recover from a loss of quorum.
// Restoring a snapshot does not change it, because an operator has asked for that.
type Generation struct {
	// Known is false if the response has no generation.
	Known bool
	// Cluster is the first eight bytes of the cluster ID. Recovery is the index of the last
	// recovery from a loss of quorum, or zero if there was none.
	Cluster, Recovery uint64
}

// Lineage describes the earlier state from which the servers' last snapshot restore or quorum
// recovery started. Agents use it to tell whether the servers still have a write that the agent saw
// earlier.
type Lineage struct {
	// Began is the index of the last restore or recovery. It is zero if there was none, or if that
	// restore or recovery did not record its source.
	Began uint64
	// The state from which the restore or recovery started contained all writes of the cluster
	// Cluster with indexes from First to Last. Cluster has the same format as [Generation.Cluster].
	// Writes before First may have been lost earlier. Last is zero if no write is known to have
	// survived.
	Cluster, First, Last uint64
	// Age is a lower bound for the time since the state's own cluster was created.
	Age time.Duration
}

// Origin identifies the source of a write. It is stored in the Raft log entry, so that the history
// can show who changed a row.
type Origin struct {
	// Node is the name of the agent that received the request.
	Node string
	// Address is the caller's address, as host:port. It is empty if the agent itself made the
	// write.
	Address string
	// Endpoint is the API endpoint that was called, such as "PUT /v1/kv/". For a write by one of
	// the agent's background tasks, it is the name of the task, such as "anti-entropy".
	Endpoint string
	// Accessor is the accessor ID of the caller's token, which the leader fills in. It is empty if ACLs
	// are disabled.
	Accessor string `codec:"Accessor,omitempty"`
}
