package remote

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// relay sends a client agent's requests for other datacenters to a local server, which forwards
// them.
type relay struct {
	local       *forward.Store
	datacenters atomic.Pointer[[]string] // the last list that a server returned
}

// do sends a request through a local server. It tries another local server only if the previous one
// is down, or does not know the datacenter. Errors from the remote datacenter are final, and do not
// mark the local server as failed.
func (h *relay) do(ctx context.Context, r request, each func(rpc.Reply) error) error {
	if err := h.local.Allow(); err != nil {
		return err
	}
	r = r.wrap()
	rounds, unknown, servers := 0, false, h.local.Servers
	var left []string // the servers of this round that have not been tried
	return method.Failover{
		Hold: method.For(h.local.Hold), GiveUp: h.local.None,
		Servers: func() ([]string, error) {
			rounds, left = rounds+1, servers.List()
			return left, nil
		},
		Try: func(id string) (bool, error) {
			left = left[1:]
			retry, err := r.attempt(ctx, h.local.Calls, id, each)
			switch {
			case mvcc.CodeOf(err) == mvcc.NoPath:
				unknown = true
			case !retry, rpc.Leaderless(err), timedOutAtGateway(err):
				return false, err
			case ctx.Err() != nil:
				return false, ctx.Err()
			default:
				servers.Failed(id)
			}
			if unknown && len(left) == 0 {
				return false, errNoPath
			}
			return true, err
		},
		// Restart the time limit for retries after the first round of attempts, because a blocking
		// query may have used up that time before its server failed.
		Progress: func() bool { return rounds == 1 },
	}.Run(ctx)
}

// timedOutAtGateway reports whether the local server has responded that the other datacenter took too
// long, as opposed to a timeout of the connection to the local server.
func timedOutAtGateway(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) && !rpc.Unsent(err) && !rpc.Lost(err)
}

// known asks the local servers for the list of datacenters. If no server responds, it returns the
// previous list. A server that knows only its own datacenter may not have joined the WAN pool, so
// known then asks the next server.
func (h *relay) known(ctx context.Context) []string {
	r := request{kind: method.Read, body: method.Datacenters.Request()}
	var names []string
	for _, id := range h.local.Servers.List() {
		retry, _ := r.attempt(ctx, h.local.Calls, id, func(reply rpc.Reply) error { return json.Unmarshal(reply.Body, &names) })
		if len(names) > 1 || ctx.Err() != nil {
			break
		}
		if retry {
			h.local.Servers.Failed(id)
		}
	}
	if len(names) > 0 {
		h.datacenters.Store(&names)
	} else if last := h.datacenters.Load(); last != nil {
		return *last
	}
	return names
}
