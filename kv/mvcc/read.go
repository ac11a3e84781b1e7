package mvcc

import (
	"strings"
	"time"
)

// Mode is how fresh an answer has to be.
type Mode uint8

const (
	// Default asks for an answer from the leader, under its lease.
	Default Mode = iota
	// Stale takes an answer from any server, even one without a leader.
	Stale
	// Consistent asks the leader to confirm with a quorum first that it leads.
	Consistent
)

// String returns the word that clients read in X-Consul-Effective-Consistency.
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

// ReadOptions says how a read is to be answered. The zero value asks for an
// answer in default mode, now, from the agent's own datacenter.
type ReadOptions struct {
	// Token is the secret of who asks, which decides what the answer may have in it.
	// Empty is who has none.
	Token string
	// Datacenter is where to ask. Empty is the agent's own.
	Datacenter string
	// Mode is how fresh the answer has to be.
	Mode Mode
	// MaxStale bounds how far behind a stale answer may be. Zero is no bound.
	MaxStale time.Duration
	// Index, if it is above zero, holds the read back until the answer's index
	// exceeds it or Wait has passed.
	Index uint64
	// Wait is the longest time to hold the read back, with all jitter already
	// in it. It means nothing while Index is zero.
	Wait time.Duration
	// Past, if it is not zero, asks for the answer as of then.
	Past Past
}

// Past is a moment in the history: an index or, if that is zero, a time.
type Past struct {
	Index uint64
	// At is in Unix milliseconds.
	At int64
	// Here is whether only the server that is asked may answer, and not one whose history
	// reaches further back.
	Here bool
}

// Asked reports whether the answer is wanted as of some moment.
func (p Past) Asked() bool { return p.Index != 0 || p.At != 0 }

// WriteOptions says for whom and where something is changed.
type WriteOptions struct {
	// Token is the secret of who asks, which decides what may be changed. Empty is who
	// has none. It is no part of the log entry.
	Token string
	// Datacenter is where the change belongs. Empty is the agent's own.
	Datacenter string
	// Origin is written into the log entry.
	Origin Origin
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

// Meta says what an answer stands on.
type Meta struct {
	// Index is the Raft index of the last change of what was read. A reader
	// who asks again with it waits for the next change. It is never zero.
	Index uint64
	// Line tells apart the lines of history in which an index can stand for
	// different contents: it changes when a snapshot replaces the state. Two
	// answers to one query with equal Index and Line are equal, if the query is
	// about one service or about all nodes.
	Line uint64
	// KnownLeader is whether the answering server knows of a leader.
	KnownLeader bool
	// LastContact is for how long the answering server may have missed committed changes.
	// It is zero on a healthy leader.
	LastContact time.Duration
	// Mode is how fresh the answer really is.
	Mode Mode
	// Filtered is whether something was left out that the asker may not see.
	Filtered bool
	// Generation is that of the server's state. A denial of a read has it too, and KnownLeader.
	Generation Generation
	// Lineage accompanies Generation. It is zero for a server before 0.7.
	Lineage Lineage
	// Cached is set if the result comes from the agent's discovery cache, or from a starting server's
	// disk, because no current one is available. LastContact is then its age.
	Cached bool
	// Held counts the instances that the agent has added to the result, because the servers have lost data.
	// With a denial, it counts those that a stale read would get.
	Held int
}

// Generation changes when the servers may have lost committed writes without being asked to: when a new
// cluster replaces them, and at a recovery from quorum loss. A restore does not change it.
type Generation struct {
	// Known is false for a server before 0.6.
	Known bool
	// Cluster is the beginning of the cluster ID, and Recovery the index of the last recovery, or zero.
	Cluster, Recovery uint64
}

// Lineage says which earlier state the servers' state descends from.
type Lineage struct {
	// Began is the index of the last restore or recovery. It is zero if there was none, or if none has recorded its source.
	Began uint64
	// That restore or recovery began with the writes of Cluster from the index First to Last. Cluster is as in
	// [Generation]. Earlier writes may have been lost before. Last is zero if no write is certain.
	Cluster, First, Last uint64
	// Age is a lower bound for the time since the state's own cluster was created.
	Age time.Duration
}

// Origin says who asked for a change. It is written into the log entry, so that
// a later reader can learn where a row came from.
type Origin struct {
	// Node is the name of the agent that took the request.
	Node string
	// Address is the caller's address, as host:port. Empty is the agent itself.
	Address string
	// Endpoint is what was called, as in "PUT /v1/kv/". Duties of the agent
	// itself write their own name, as in "anti-entropy".
	Endpoint string
	// Accessor is the accessor ID of the caller's token, which the leader fills in. It is empty if ACLs
	// are disabled.
	Accessor string `codec:"Accessor,omitempty"`
}
