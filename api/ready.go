package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// agentReady reports whether a read in the default consistency mode succeeds. Such a read needs a
// leader, and a server that has applied the leader's committed entries. If this agent is a server,
// it must also be a voter, so that it is safe to stop the next server during a rolling restart.
func agentReady(c *call) (any, error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), readyTimeout)
	defer cancel()
	_, _, err := c.h.Store.Read(ctx, mvcc.ReadOptions{Token: string(acl.AnonymousSecret)}, &catalog.NodeQuery{Name: c.h.Config.NodeName})
	switch code := mvcc.CodeOf(err); {
	case c.h.draining.Err() != nil:
		return nil, refuse(http.StatusServiceUnavailable, "Not ready: the agent is shutting down")
	case err == nil, code == mvcc.Denied, code == mvcc.RetryElsewhere: // a server has responded
		if c.h.Server != nil && c.h.Server.AwaitsVote() {
			return nil, refuse(http.StatusServiceUnavailable, "Not ready: this server is not a voter yet")
		}
		return plain{http.StatusOK, []byte("ready")}, nil
	case errors.Is(err, context.DeadlineExceeded):
		return nil, refuse(http.StatusServiceUnavailable, "Not ready: no leader confirmed the data within %v", readyTimeout)
	}
	return nil, refuse(http.StatusServiceUnavailable, "Not ready: %v", err)
}
