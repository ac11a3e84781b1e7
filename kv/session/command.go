package session

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Create creates a session, whose ID must be new. The indexes in it mean nothing.
type Create struct {
	Session Session `codec:"Session"`
}

// Destroy ends a session. To end one that does not exist succeeds.
type Destroy struct {
	ID string `codec:"ID"`
}

// Expire ends sessions whose time is over. Only the leader proposes it.
type Expire struct {
	IDs []string `codec:"IDs"`
}

// Renew begins the life of a session anew. It is carried out by the leader, which keeps
// the time, and does not get into the log.
type Renew struct {
	ID string `codec:"ID"`
}

// Check refuses a session that can never be created. Clients know the texts.
func (c *Create) Check() error {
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

// CheckTTL refuses a time to live that is no duration or out of bounds.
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
