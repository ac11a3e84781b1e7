// Package remote routes requests to other datacenters. A client agent relays them through a local
// server, whose [Gateway] calls a server of the target. DESIGN.md follows a request, and gives the
// main decisions.
package remote

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Router sends each request to the datacenter that its options name. That datacenter checks the
// request's ACL token.
//
// Errors have the code [mvcc.NoPath] if the datacenter is unknown, [mvcc.Unreachable] if it is
// down, and [mvcc.Timeout] if the outcome of a write is unknown.
type Router struct {
	// Tokens holds the agent's recovery token, which must not be sent to another datacenter. It is nil
	// if ACLs are disabled.
	Tokens *tokens.Tokens

	next hop

	mu    sync.Mutex
	polls map[pollKey]*poll
}

func newRouter(next hop) *Router { return &Router{next: next, polls: map[pollKey]*poll{}} }

// Through returns the Router of a client agent, which relays through the local servers.
func Through(servers *forward.Store) *Router { return newRouter(&relay{local: servers}) }

// Read evaluates a query. The result is shared and must not be modified.
func (r *Router) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if refusal := r.prepare(ctx, o.Datacenter, q); refusal != nil {
		if refusal.Err != nil {
			return nil, mvcc.Meta{}, refusal.Err
		}
		return refusal.Txn, mvcc.Meta{}, nil
	}
	query, err := state.EncodeQuery(q)
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	got, err := r.share(ctx, request{kind: method.Read, options: o, body: query, sharing: rpc.ShareDecoded})
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	got.decode.Do(func() { got.value, got.err = forward.Decode(q, &got.Reply) })
	return got.value, got.Meta, got.err
}

// Apply executes a command.
func (r *Router) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	if refusal := r.prepare(ctx, o.Datacenter, cmd); refusal != nil {
		return refusal.Split()
	}
	entry, err := state.Encode(cmd, time.Now().UnixMilli(), o.Origin)
	if err != nil {
		return state.Result{}, err
	}
	got, err := r.fetch(ctx, request{kind: method.Command, options: mvcc.ReadOptions{Datacenter: o.Datacenter, Token: o.Token}, body: entry, write: o.Attempt})
	if err != nil {
		return state.Result{}, err
	}
	result, err := state.DecodeResult(got.Body)
	if err != nil {
		return result, err
	}
	return result.Split()
}

// prepare validates a query or a command. It returns nil if the operation is valid, and otherwise a
// result with the error. If the datacenter is unknown too, the result reports that instead of the
// validation error.
func (r *Router) prepare(ctx context.Context, datacenter string, operation any) *state.Result {
	refusal := state.Prepare(operation)
	if refusal != nil && !slices.Contains(r.Datacenters(ctx), datacenter) {
		return &state.Result{Err: errNoPath}
	}
	return refusal
}

// Send calls an RPC method in another datacenter, and passes each reply to each. server is the node
// ID of the server to call, or is empty for any server. In the latter case, a slow read is also
// sent to a second server.
func (r *Router) Send(ctx context.Context, o mvcc.ReadOptions, m method.Method, server string, body []byte, each func(rpc.Reply) error) error {
	req := request{kind: m.Kind, options: o, server: server, body: m.Request(body)}
	if m.Kind == method.Stream {
		return r.send(ctx, req, each)
	}
	got, err := r.fetch(ctx, req)
	if err != nil {
		return err
	}
	return each(got.Reply)
}

// Call is Send for a method with one reply.
func (r *Router) Call(ctx context.Context, o mvcc.ReadOptions, m method.Method, server string, body []byte) ([]byte, error) {
	var got response
	err := r.Send(ctx, o, m, server, body, got.receive)
	return got.Body, err
}

// Datacenters returns the known datacenters: the local one, then the others by distance. It is
// empty on a client agent that has never received the list from a server. The result must not be
// modified.
func (r *Router) Datacenters(ctx context.Context) []string {
	return r.next.known(ctx)
}

func (r *Router) send(ctx context.Context, req request, each func(rpc.Reply) error) error {
	if err := r.Tokens.RejectRecovery(req.options.Token); err != nil {
		return err
	}
	return r.next.do(ctx, req, each)
}

// response is a reply that is decoded at most once for all callers that share it.
type response struct {
	rpc.Reply

	decode sync.Once
	value  any
	err    error
}

// fetch sends a request that has one reply. The response is never nil.
func (r *Router) fetch(ctx context.Context, req request) (*response, error) {
	got := new(response)
	// A change has no timeout, because a snapshot restore can take long. For reads, see Gateway.do.
	if req.kind == method.Command {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	return got, r.send(ctx, req, got.receive)
}

func (r *response) receive(reply rpc.Reply) error {
	r.Reply = reply
	return nil
}
