package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// relay is the hop from a client agent to a local server.
type relay struct {
	local       *forward.Store
	datacenters atomic.Pointer[[]string] // the last list from a server
}

// errOldServer is the response of an earlier release to a wrapped request.
var errOldServer = &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the call %#x needs a newer Muster", method.Relay.Number)}

// do tries another local server only if the previous one is down or does not know the
// datacenter. The target's errors are final and do not count against the local server.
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
			case mvcc.CodeOf(err) == mvcc.NoPath, errors.Is(err, errOldServer):
				unknown = true
			case !retry, rpc.Leaderless(err):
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
		Progress: func() bool { return rounds == 1 }, // the first round may have been a blocking query
	}.Run(ctx)
}

// known asks the local servers for the datacenters, and returns their previous response if none
// answers. A server that knows only its own may not have joined the WAN pool, so the next is asked.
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
