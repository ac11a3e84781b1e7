package session

import (
	"iter"
	"slices"
	"time"
)

// Values of [Session.Behavior], which decides whether a session's locked keys are released or
// deleted when the session ends.
const (
	Release = "release"
	Delete  = "delete"
)

// Session represents a client that can lock keys. Sessions that a table returns are shared, and
// must not be modified.
type Session struct {
	ID   string `codec:"ID"`
	Name string `codec:"Name"`
	// Node is the name of the node that the session belongs to. The session ends when that node is
	// deregistered.
	Node string `codec:"Node"`
	// LockDelay is how long the session's keys cannot be locked after the session has ended. It is
	// stored as the client sent it; [Session.Delay] returns the effective value.
	LockDelay time.Duration `codec:"LockDelay"`
	// Behavior is [Release] or [Delete].
	Behavior string `codec:"Behavior"`
	// TTL is the minimum time for which the session lasts after its creation or last renewal. It is
	// stored as the client sent it; [Session.Duration] returns the parsed value.
	TTL string `codec:"TTL"`
	// Checks, NodeChecks and ServiceChecks list the health checks on the session's node that the
	// session depends on. The session ends when one of them becomes critical or is deleted. Checks
	// is the field that old clients use for node checks. The difference between a nil and an empty
	// list is preserved.
	Checks        []string `codec:"Checks"`
	NodeChecks    []string `codec:"NodeChecks"`
	ServiceChecks []Check  `codec:"ServiceChecks"`
	// CreateIndex and ModifyIndex are the Raft index of the session's creation.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Check identifies a health check of a service instance.
type Check struct {
	ID        string `codec:"ID"`
	Namespace string `codec:"Namespace"`
}

// Delay returns the effective lock delay, which is LockDelay limited to the range from zero to
// [MaxLockDelay].
func (s *Session) Delay() time.Duration { return min(max(s.LockDelay, 0), MaxLockDelay) }

// Duration returns the session's TTL as a duration, or zero if the session has no TTL.
func (s *Session) Duration() time.Duration {
	life, err := time.ParseDuration(s.TTL)
	if err != nil {
		return 0
	}
	return life
}

// Linked yields the IDs of the checks that the session depends on.
func (s *Session) Linked() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, id := range slices.Concat(s.NodeChecks, s.Checks) {
			if !yield(id) {
				return
			}
		}
		for _, c := range s.ServiceChecks {
			if !yield(c.ID) {
				return
			}
		}
	}
}

// LastModified is a row that stores a last-modified index under a name. The session table has one, which
// holds the Raft index of the last change to any session.
type LastModified struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}
