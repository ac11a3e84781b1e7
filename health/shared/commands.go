package shared

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Register is the command that writes an instance and its checks to a shared node, and creates the
// node if necessary. Existing checks keep their status and output, unless ResetIfMoved applies.
type Register struct {
	Node      string `codec:"Node"`
	ServiceID string `codec:"ServiceID"`
	// Service is nil to add checks to an existing instance.
	Service *catalog.Service `codec:"Service"`
	Checks  []NewCheck       `codec:"Checks"`
	// Replace removes the instance's other checks, but keeps its maintenance mode.
	Replace bool `codec:"Replace"`
	// ResetIfMoved applies if another process has registered the same instance ID before; see
	// [SameInstance]. It removes that earlier instance's checks and maintenance mode first, so that
	// the new instance does not inherit them. The state machine makes the comparison itself, so
	// that no other registration can come between it and the reset. Log entries of earlier releases
	// lack the flag, so replaying them resets nothing.
	ResetIfMoved bool `codec:"ResetIfMoved,omitempty"`

	// Owner is the name of the service that had the instance ID when the leader authorized the
	// caller, or empty. The command fails if yet another service has taken the ID since. The leader
	// sets Owner and Restart.
	Owner string `codec:"Owner"`
	// Restart makes the command restart the timers of all of its checks, even of those whose
	// definitions are unchanged.
	Restart bool `codec:"Restart"`
}

// NewCheck is a check to register.
type NewCheck struct {
	Row health.Check `codec:"Row"`
	// Definition is nil for a maintenance check, which is never run.
	Definition *Definition `codec:"Definition"`
	// HasResult is set if Row's status is a real result, not just the initial status; see
	// [Check.HasResult].
	HasResult bool `codec:"HasResult"`
}

// Deregister is the command that removes an instance from a shared node. If OfCheck is set, ID
// identifies a check to remove instead.
type Deregister struct {
	Node    string `codec:"Node"`
	ID      string `codec:"ID"`
	OfCheck bool   `codec:"OfCheck"`
}

// Maintain is the command that adds or removes the maintenance check of an instance. Requesting the
// current mode changes nothing.
type Maintain struct {
	Row health.Check `codec:"Row"`
	On  bool         `codec:"On"`
}

// Report is the command that sets the status of a TTL check and restarts its TTL. If a report only
// restarts the TTL, the leader normally handles it in memory, without a Raft log entry.
type Report struct {
	Node    string        `codec:"Node"`
	CheckID string        `codec:"CheckID"`
	Status  health.Status `codec:"Status"`
	Output  string        `codec:"Output"`
}

// Move is the command that moves an instance from a server's own node to a shared node. It also
// stores a [Receipt].
type Move struct {
	From     Member   `codec:"From"`
	Register Register `codec:"Register"`
}

// DropReceipt is the command that deletes a [Receipt].
type DropReceipt Receipt

// Join is the command that makes a server a [Member] of a shared node, and creates the node if
// necessary. Members repeat the command as a heartbeat. The leader does not write those repetitions
// to the Raft log.
type Join struct {
	Node   string `codec:"Node"`
	Member Member `codec:"Member"`
}

// Leave is the command that removes a [Member] whose heartbeats have stopped.
type Leave Join

// Results is the command with which a [Member] stores the results of the checks that it runs. All
// results are ignored if the node's members have changed since MembersIndex.
type Results struct {
	Node         string   `codec:"Node"`
	MembersIndex uint64   `codec:"MembersIndex"`
	Results      []Result `codec:"Results"`
}

// Result is the result of one check. It is ignored if the [Check] has changed in the meantime, so
// that its ModifyIndex differs.
type Result struct {
	CheckID     string        `codec:"CheckID"`
	ModifyIndex uint64        `codec:"ModifyIndex"`
	Status      health.Status `codec:"Status"`
	Output      string        `codec:"Output"`
	// TakenBy, if it is set, is the ID of a member that runs the check from now on. The check's
	// status and output then stay unchanged.
	TakenBy string `codec:"TakenBy"`
}

// Expire is the command with which the leader reports that timers of checks have expired. It
// ignores timers that were stopped or restarted in the meantime.
type Expire struct {
	Node   string   `codec:"Node"`
	Timers []Expiry `codec:"Timers"`
}

// Expiry identifies a timer that has expired.
type Expiry struct {
	Timer Timer `codec:"Timer"`
	// Output is the new output of a check whose TTL has expired.
	Output string `codec:"Output"`
}

// List is the query for all shared nodes. The result is a []*[Node], sorted by name.
type List struct{}
