// Package shared stores shared nodes: catalog nodes whose instances belong to a group of servers, its members,
// instead of one agent. The instances and the states of their checks are ordinary rows of packages catalog and
// health. This package adds what an agent would keep locally.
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

// Node is a shared node. It exists as long as the catalog node of its name.
type Node struct {
	Name string `codec:"Name"`
	// Members are the servers that currently serve the node, and MembersIndex is their last change.
	Members      []Member `codec:"Members"`
	MembersIndex uint64   `codec:"MembersIndex"`
	// Instances and Checks are counts. Maintenance mode does not count as a check.
	Instances int `codec:"Instances"`
	Checks    int `codec:"Checks"`
}

// Member is a server that serves a shared node.
type Member struct {
	ID   string `codec:"ID"`
	Name string `codec:"Name"`
	// Since is the index at which it last joined.
	Since uint64 `codec:"Since"`
}

// Member returns the member with a node ID, or the zero value. n may be nil.
func (n *Node) Member(id string) Member {
	if n != nil {
		if i := slices.IndexFunc(n.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
			return n.Members[i]
		}
	}
	return Member{}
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

// Others returns a new list of the members that do not have a node ID. n may be nil.
func (n *Node) Others(id string) (others []Member) {
	if n == nil {
		return nil
	}
	for _, m := range n.Members {
		if m.ID != id {
			others = append(others, m)
		}
	}
	return others
}

// Runner returns the member that runs a check, or the zero value if none does. It uses rendezvous hashing, so
// a change of members moves no check between the others. All releases must compute the same result.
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

// Definition says how a check runs. It can hold secrets, so no query returns it.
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

// Check accompanies the [health.Check] with the same node and ID. It changes whenever that one's status does.
type Check struct {
	Node       string     `codec:"Node"`
	ID         string     `codec:"ID"`
	Definition Definition `codec:"Definition" json:"-"`
	// Defined is the index of the definition, and ModifyIndex that of the row's last change.
	Defined     uint64 `codec:"Defined"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
	// HasResult is set if the status comes from a run or a report, not from the registration or an expiry.
	HasResult bool `codec:"HasResult"`
	// TakenBy is the ID of the member that reached the target when the runner could not, or empty.
	TakenBy string `codec:"TakenBy"`
	// TTLSince and RemovalSince are the indexes at which those timers started, or zero if they do not run.
	TTLSince     uint64 `codec:"TTLSince"`
	RemovalSince uint64 `codec:"RemovalSince"`
}

// Timer identifies one run of a timer of a check.
type Timer struct {
	CheckID string `codec:"CheckID"`
	// Removal is set for DeregisterCriticalServiceAfter, and unset for the TTL.
	Removal bool   `codec:"Removal"`
	Since   uint64 `codec:"Since"`
}

// Timers yields the running timers with their lengths. c may be nil.
func (c *Check) Timers(yield func(Timer, time.Duration) bool) {
	if c == nil || (c.TTLSince != 0 && !yield(Timer{c.ID, false, c.TTLSince}, c.Definition.TTL)) {
		return
	}
	if c.RemovalSince != 0 {
		yield(Timer{c.ID, true, c.RemovalSince}, c.Definition.DeregisterCriticalServiceAfter)
	}
}

// Runs reports whether a timer is still running. c may be nil.
func (c *Check) Runs(t Timer) bool {
	for running := range c.Timers {
		if running == t {
			return true
		}
	}
	return false
}

// StartTimers starts the TTL again at an index, and starts or stops the removal timer as the status requires.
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

// Replacement records that an instance took the ID of a passing one elsewhere. That usually means that several
// processes use one ID.
type Replacement struct {
	Node      string `codec:"Node"`
	ServiceID string `codec:"ServiceID"`
	// Address and Port are those of the replaced instance. They are empty if it belonged to another service.
	Address string `codec:"Address"`
	Port    int    `codec:"Port"`
	// At is in Unix milliseconds.
	At int64 `codec:"At"`
}

// Receipt records a [Move] until the server has deleted its own copy of the registration. Meanwhile the server
// can neither move it again nor register it on its own node.
type Receipt struct {
	ServerID  string `codec:"ServerID"`
	ServiceID string `codec:"ServiceID"`
}

// SameInstance reports whether two registrations with one ID describe the same process.
func SameInstance(a, b *catalog.Service) bool {
	return catalog.SameName(a.Name, b.Name) && a.Address == b.Address && a.Port == b.Port
}
