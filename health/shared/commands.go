package shared

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Register writes an instance and its checks, and creates the node if necessary. Existing checks keep their
// status and output, except as ResetIfMoved says.
type Register struct {
	Node      string `codec:"Node"`
	ServiceID string `codec:"ServiceID"`
	// Service is nil to add checks to an existing instance.
	Service *catalog.Service `codec:"Service"`
	Checks  []NewCheck       `codec:"Checks"`
	// Replace removes the instance's other checks, but keeps its maintenance mode.
	Replace bool `codec:"Replace"`
	// ResetIfMoved first removes the checks and the maintenance mode of an instance that has the ID, unless it is
	// the [SameInstance].
	ResetIfMoved bool `codec:"ResetIfMoved,omitempty"`

	// The leader sets the remaining fields. Owner is the service that had the ID when the caller was authorized.
	Owner string `codec:"Owner"`
	// Restart also restarts the timers of unchanged checks.
	Restart bool `codec:"Restart"`
}

// NewCheck is a check to register.
type NewCheck struct {
	Row health.Check `codec:"Row"`
	// Definition is nil for maintenance mode.
	Definition *Definition `codec:"Definition"`
	// HasResult is as in [Check].
	HasResult bool `codec:"HasResult"`
}

// Deregister removes an instance, or a check if OfCheck is set.
type Deregister struct {
	Node    string `codec:"Node"`
	ID      string `codec:"ID"`
	OfCheck bool   `codec:"OfCheck"`
}

// Maintain adds or removes the maintenance check of an instance. Requesting the current mode changes nothing.
type Maintain struct {
	Row health.Check `codec:"Row"`
	On  bool         `codec:"On"`
}

// Report sets the status of a TTL check and restarts its TTL. The leader logs it only if it has to.
type Report struct {
	Node    string        `codec:"Node"`
	CheckID string        `codec:"CheckID"`
	Status  health.Status `codec:"Status"`
	Output  string        `codec:"Output"`
}

// Move takes an instance from a server's own node to a shared one, and leaves a [Receipt].
type Move struct {
	From     Member   `codec:"From"`
	Register Register `codec:"Register"`
}

// DropReceipt deletes a [Receipt].
type DropReceipt Receipt

// Join makes a server a member, and creates the node if necessary. Members repeat it as their heartbeat, which
// the leader does not log.
type Join struct {
	Node   string `codec:"Node"`
	Member Member `codec:"Member"`
}

// Leave removes a member whose heartbeats have stopped.
type Leave Join

// Results stores results of checks. It ignores all if the members have changed since MembersIndex.
type Results struct {
	Node         string   `codec:"Node"`
	MembersIndex uint64   `codec:"MembersIndex"`
	Results      []Result `codec:"Results"`
}

// Result is the result of one check. It is ignored unless the [Check] still has ModifyIndex.
type Result struct {
	CheckID     string        `codec:"CheckID"`
	ModifyIndex uint64        `codec:"ModifyIndex"`
	Status      health.Status `codec:"Status"`
	Output      string        `codec:"Output"`
	// TakenBy, if it is set, gives the check to that member instead of changing its state.
	TakenBy string `codec:"TakenBy"`
}

// Expire ends timers. It ignores those that are no longer running.
type Expire struct {
	Node   string   `codec:"Node"`
	Timers []Expiry `codec:"Timers"`
}

// Expiry is a timer that has ended.
type Expiry struct {
	Timer Timer `codec:"Timer"`
	// Output is that of the check whose TTL has ended.
	Output string `codec:"Output"`
}

// List selects all shared nodes. The result is a []*[Node], ordered by name.
type List struct{}
