package remote

import (
	"context"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Handler is the entry point for all RPCs that a server receives. If a local agent's request names
// another datacenter, Handler forwards it there, before any local ACL or leader check. It never
// forwards a request that came from another datacenter, so requests cannot loop.
type Handler struct {
	Gateway *Gateway
	// Local serves the requests for this datacenter.
	Local rpc.Handler
	// Replica reports whether this server has a leader and can serve reads.
	Replica interface{ Serves() bool }
}

// Apply executes or forwards a command.
func (h *Handler) Apply(ctx context.Context, r *rpc.ApplyRequest) ([]byte, error) {
	switch {
	case !mvcc.IsRemote(r.Datacenter, h.Gateway.config.Datacenter):
		return h.Local.Apply(ctx, r)
	case r.Remote:
		return nil, errNoPath
	}
	got, err := h.Gateway.fetch(ctx, request{kind: method.Command, options: mvcc.ReadOptions{Datacenter: r.Datacenter, Token: r.Token}, body: r.Command, write: r.Attempt})
	return got.Body, err
}

// Query serves or forwards a query of the state, or another RPC.
func (h *Handler) Query(ctx context.Context, q *rpc.QueryRequest, send func(rpc.Reply) error) error {
	var call byte
	if len(q.Query) > 0 {
		call = q.Query[0]
	}
	switch {
	case call == method.Relay.Number && method.Authorize(q) == nil:
		return h.relay(ctx, q, send)
	case mvcc.IsRemote(q.Options.Datacenter, h.Gateway.config.Datacenter):
		return errNoPath
	case call == method.Datacenters.Number && method.Authorize(q) == nil:
		return method.SendJSON(send, h.Gateway.known(ctx))
	case call == method.Probe.Number && method.Authorize(q) == nil:
		return send(rpc.Reply{Meta: mvcc.Meta{KnownLeader: h.Replica.Serves()}})
	}
	return h.Local.Query(ctx, q, send)
}

func (h *Handler) relay(ctx context.Context, q *rpc.QueryRequest, send func(rpc.Reply) error) error {
	r, err := unwrap(q)
	if err != nil {
		return err
	}
	if r.kind != method.Read {
		return h.Gateway.do(ctx, r, send)
	}
	r.sharing = rpc.ShareEncoded
	got, err := h.Gateway.share(ctx, r)
	if err != nil {
		return err
	}
	return send(got.Reply)
}
