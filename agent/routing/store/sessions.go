package store

import (
	"context"
	"errors"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// registrationTimeout is how long the creation of a session waits for this agent's node to
// appear in the catalog.
const registrationTimeout = 5 * time.Second

// isEarlySession reports whether cmd failed to create a session because this agent's node is
// not registered yet. That happens briefly after an agent joins or a cluster starts.
func (s *Store) isEarlySession(cmd any, err error) bool {
	create, ok := cmd.(*session.Create)
	if !ok || create.Session.Node != s.config.Node {
		return false
	}
	refused, ok := errors.AsType[*mvcc.Error](err)
	return ok && (refused.Text == state.TextNoNode || refused.Text == state.TextNoCheckOf(health.SerfHealth))
}

// awaitNode waits for this agent's node and its serfHealth check, and reports whether they
// appeared.
func (s *Store) awaitNode(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	o := mvcc.ReadOptions{Wait: registrationTimeout}
	if s.config.Tokens != nil {
		o.Token = s.config.Tokens.Agent()
	}
	for ctx.Err() == nil {
		checks, meta, err := s.Read(ctx, o, &health.NodeChecks{Node: s.config.Node})
		if err != nil {
			return false
		}
		for _, c := range checks.([]*health.Check) {
			if c.ID == health.SerfHealth {
				return true
			}
		}
		o.Index = meta.Index
	}
	return false
}
