package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// relay is the hop from a client agent to a local server.
type relay struct {
	local       *forward.Store
	datacenters atomic.Pointer[[]string] // the last list from a server
}

// errOldServer is the response of an earlier release to a wrapped request.
var errOldServer = &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the call %#x needs a newer Muster", peer.Relay)}

// do tries another local server only if the previous one is down or does not know the
// datacenter. The target's errors are final and do not count against the local server.
func (h *relay) do(ctx context.Context, r request, each func(rpc.Reply) error) error {
	if err := h.local.Allow(); err != nil {
		return err
	}
	r = r.wrap()
	var deadline time.Time
	for {
		var failure error
		unknown := false
		for _, id := range h.local.Servers.List() {
			retry, err := r.attempt(ctx, h.local.Calls, id, each)
			switch {
			case mvcc.CodeOf(err) == mvcc.NoPath, errors.Is(err, errOldServer):
				unknown = true
			case !retry, rpc.Leaderless(err):
				return err
			case ctx.Err() != nil:
				return ctx.Err()
			default:
				h.local.Servers.Failed(id)
				failure = err
			}
		}
		switch {
		case unknown:
			return errNoPath
		case deadline.IsZero():
			deadline = time.Now().Add(h.local.Hold)
		case time.Now().After(deadline):
			return h.local.None(failure)
		}
		if err := forward.Pause(ctx); err != nil {
			return err
		}
	}
}

// known asks the local servers for the datacenters, and returns their previous response if none
// answers. A server that knows only its own may not have joined the WAN pool, so the next is asked.
func (h *relay) known(ctx context.Context) []string {
	r := request{kind: read, body: []byte{peer.Datacenters}}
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
