// Package shared stores shared nodes. A shared node is a catalog node whose instances are managed
// by a group of servers, called its members, instead of by one agent.
//
// The instances and the states of their checks are ordinary rows of packages catalog and health.
// This package stores what an agent would otherwise keep locally, such as check definitions and
// timers.
package shared

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// NodeMeta is the key of the node metadata that marks a shared node for clients. Its value is "true".
const NodeMeta = "muster-shared"

// Node is a shared node. It exists for as long as the catalog node with the same name.
type Node struct {
	Name string `codec:"Name"`
	// Members lists the servers that currently run the node's checks and accept its registrations.
	// MembersIndex is the Raft index of the last change to that list.
	Members      []Member `codec:"Members"`
	MembersIndex uint64   `codec:"MembersIndex"`
	// Instances and Checks are the numbers of instances and checks on the node. Maintenance checks
	// are not counted.
	Instances int `codec:"Instances"`
	Checks    int `codec:"Checks"`
}

// Member is a server that accepts registrations for a shared node, and runs some of its checks.
type Member struct {
	ID   string `codec:"ID"`
	Name string `codec:"Name"`
	// Since is the Raft index at which the server last joined the shared node.
	Since uint64 `codec:"Since"`
}

// MemberNames returns the sorted names of the members. The list is never nil.
func (n *Node) MemberNames() []string {
	names := make([]string, len(n.Members))
	for i, m := range n.Members {
		names[i] = m.Name
	}
	slices.Sort(names)
	return names
}

// Others returns a new list of all members except the server with the given node ID.
func Others(members []Member, id string) (others []Member) {
	for _, m := range members {
		if m.ID != id {
			others = append(others, m)
		}
	}
	return others
}

// Runner returns the member that runs a check. It returns the zero value for a TTL check, or if
// there are no members.
//
// Unless the check's TakenBy names a member, Runner uses rendezvous hashing. When a member joins or
// leaves, no check therefore moves between the other members. All releases must compute the same
// result.
func (n *Node) Runner(c *Check) (runner Member) {
	if c.Definition.TTL > 0 {
		return Member{}
	}
	var best uint64
	for _, m := range n.Members {
		if m.ID == c.TakenBy {
			return m
		}
		sum := sha256.Sum256([]byte(m.ID + c.ID))
		if score := binary.BigEndian.Uint64(sum[:]); score >= best {
			runner, best = m, score
		}
	}
	return runner
}

// Definition describes how to run a check on a shared node. It can contain secrets, so no query
// returns it.
type Definition struct {
	health.Definition      `codec:"Probe"`
	SuccessBeforePassing   int `codec:"SuccessBeforePassing"`
	FailuresBeforeWarning  int `codec:"FailuresBeforeWarning"`
	FailuresBeforeCritical int `codec:"FailuresBeforeCritical"`
	// ExpectStatus and ExpectBody say which responses make an HTTP check pass.
	ExpectStatus []int  `codec:"ExpectStatus,omitempty"`
	ExpectBody   string `codec:"ExpectBody,omitempty"`
}

// Equal reports whether the definitions are the same.
func (d *Definition) Equal(o *Definition) bool {
	return d.Definition.Equal(&o.Definition) && d.SuccessBeforePassing == o.SuccessBeforePassing &&
		d.FailuresBeforeWarning == o.FailuresBeforeWarning && d.FailuresBeforeCritical == o.FailuresBeforeCritical &&
		slices.Equal(d.ExpectStatus, o.ExpectStatus) && d.ExpectBody == o.ExpectBody
}

// Check holds the definition and timers of a check on a shared node. The status and output are in
// the [health.Check] with the same node and ID. This row is written again whenever that status
// changes.
type Check struct {
	Node       string     `codec:"Node"`
	ID         string     `codec:"ID"`
	Definition Definition `codec:"Definition" json:"-"`
	// Defined is the Raft index at which the current definition was written. ModifyIndex is the
	// index of the row's last change.
	Defined     uint64 `codec:"Defined"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
	// HasResult is set if the check's status comes from a run of the check or from a TTL update. It
	// is false if the status is still the initial one, or was set by the expiry of the TTL.
	HasResult bool `codec:"HasResult"`
	// TakenBy is the ID of a member that has taken over the check, because it could reach the
	// target when the assigned member could not. It is usually empty.
	TakenBy string `codec:"TakenBy"`
	// TTLSince and RemovalSince are the Raft indexes at which the TTL timer and the
	// DeregisterCriticalServiceAfter timer were started. Each is zero if its timer is not running.
	TTLSince     uint64 `codec:"TTLSince"`
	RemovalSince uint64 `codec:"RemovalSince"`
}

// Timer identifies a timer of a check. Since is the Raft index at which the timer was started, so a
// restarted timer is a different Timer.
type Timer struct {
	CheckID string `codec:"CheckID"`
	// Removal is true for the DeregisterCriticalServiceAfter timer, and false for the TTL timer.
	Removal bool   `codec:"Removal"`
	Since   uint64 `codec:"Since"`
}

// Timers yields the check's running timers with their full durations.
func (c *Check) Timers(yield func(Timer, time.Duration) bool) {
	if c.TTLSince != 0 && !yield(Timer{c.ID, false, c.TTLSince}, c.Definition.TTL) {
		return
	}
	if c.RemovalSince != 0 {
		yield(Timer{c.ID, true, c.RemovalSince}, c.Definition.DeregisterCriticalServiceAfter)
	}
}

// Runs reports whether a timer is still running.
func (c *Check) Runs(t Timer) bool {
	for running := range c.Timers {
		if running == t {
			return true
		}
	}
	return false
}

// StartTimers restarts the TTL timer at the given Raft index, if the check has a TTL. It also
// starts the DeregisterCriticalServiceAfter timer if status is critical and that timer is not
// running yet, and stops it for any other status.
func (c *Check) StartTimers(status health.Status, index uint64) {
	c.TTLSince = 0
	if c.Definition.TTL > 0 {
		c.TTLSince = index
	}
	switch {
	case status != health.Critical || c.Definition.DeregisterCriticalServiceAfter <= 0:
		c.RemovalSince = 0
	case c.RemovalSince == 0:
		c.RemovalSince = index
	}
}

// Replacement records that a registration has replaced a passing instance that had the same ID, but
// another address, port or service name. That usually means that several processes use one ID.
type Replacement struct {
	Node      string `codec:"Node"`
	ServiceID string `codec:"ServiceID"`
	// Address and Port are those of the replaced instance. They are empty if it belonged to another service.
	Address string `codec:"Address"`
	Port    int    `codec:"Port"`
	// At is the time of the replacement, in Unix milliseconds.
	At int64 `codec:"At"`
}

// Receipt records that a server has moved an instance from its own node to a shared node; see
// [Move]. It exists until the server has deleted its local copy of the registration. Until then, it
// keeps the server from moving the instance again or registering it on its own node.
type Receipt struct {
	ServerID  string `codec:"ServerID"`
	ServiceID string `codec:"ServiceID"`
}

// SameInstance reports whether two registrations with the same ID describe the same process: they
// have the same service name, address and port.
func SameInstance(a, b *catalog.Service) bool {
	return catalog.SameName(a.Name, b.Name) && a.Address == b.Address && a.Port == b.Port
}
