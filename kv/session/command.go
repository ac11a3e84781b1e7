package session

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Create is the command that creates a session. The session's ID must not be in use. Its
// CreateIndex and ModifyIndex are ignored.
type Create struct {
	Session Session `codec:"Session"`
}

// Destroy is the command that ends a session. It succeeds even if the session does not exist.
type Destroy struct {
	ID string `codec:"ID"`
}

// Expire is the command that ends sessions whose TTL has expired. Only the leader proposes it.
type Expire struct {
	IDs []string `codec:"IDs"`
}

// Renew is the command that restarts a session's TTL. The leader keeps the TTL timers in memory, so
// it executes this command without writing to the Raft log.
type Renew struct {
	ID string `codec:"ID"`
}

// Validate returns an error if the session's fields are invalid. Clients depend on the error messages.
func (c *Create) Validate() error {
	s := &c.Session
	if s.Behavior != Release && s.Behavior != Delete {
		return invalid("Invalid Behavior setting '%s'", s.Behavior)
	}
	if len(s.ID) == 0 || len(s.ID) > maxNameBytes {
		return invalid("Invalid session ID of %d bytes: the length must be 1 to %d bytes", len(s.ID), maxNameBytes)
	}
	if len(s.Name) > maxNameBytes {
		return invalid("Invalid session name of %d bytes: the limit is %d", len(s.Name), maxNameBytes)
	}
	if n := len(s.NodeChecks) + len(s.Checks) + len(s.ServiceChecks); n > maxChecks {
		return invalid("Invalid session with %d checks: the limit is %d", n, maxChecks)
	}
	return CheckTTL(s.TTL, lowestMinTTL)
}

// CheckTTL returns an error if text is not a valid duration between least and [MaxTTL]. An empty
// text and a zero duration are valid, and mean that the session has no TTL.
func CheckTTL(text string, least time.Duration) error {
	if text == "" {
		return nil
	}
	ttl, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return invalid("Session TTL '%s' invalid: %v", text, err)
	case ttl != 0 && (ttl < least || ttl > MaxTTL):
		return invalid("Invalid Session TTL '%d', must be between [%v=%v]", ttl, least, MaxTTL)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(format, args...)}
}
