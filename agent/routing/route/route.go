// Package route sends a [method.Method] to wherever it can be served: another datacenter, this
// server, or any server of this datacenter.
package route

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	// firstReplyGrace is added to rpc_hold_timeout to get the timeout for the first reply of a
	// stream.
	firstReplyGrace = 2 * time.Second
	// ChunkTimeout is the timeout for one chunk of a snapshot. It allows for a slow disk.
	ChunkTimeout = 30 * time.Second
)

// ErrSilent is the error of a stream whose server has stopped sending.
var ErrSilent = errors.New("timed out waiting for snapshot data")

// Router routes the calls of one method.
type Router struct {
	Servers *forward.Store
	// Remote reaches other datacenters.
	Remote *remote.Router
	// Handler serves the method on this agent. It is nil on a client agent.
	Handler method.Handler
}

// Call sends a request to the datacenter in o, with the token in o, and returns its reply.
func (r Router) Call(ctx context.Context, o mvcc.ReadOptions, m method.Method, body []byte) (reply []byte, err error) {
	err = r.Stream(ctx, o, m, body, func(got rpc.Reply) error {
		reply = got.Body
		return nil
	})
	return reply, err
}

// Stream is like Call for any number of replies.
func (r Router) Stream(ctx context.Context, o mvcc.ReadOptions, m method.Method, body []byte, each func(rpc.Reply) error) (err error) {
	var reply rpc.Reply
	switch {
	case mvcc.IsRemote(o.Datacenter, r.Servers.Datacenter):
		return r.Remote.Send(ctx, o, m, "", body, each)
	case r.Handler != nil:
		return r.Handler(ctx, &rpc.QueryRequest{Token: o.Token, Options: o}, body, each)
	case m.Kind == method.Stream:
		return r.stream(ctx, o, m.Request(body), each)
	case m.Kind == method.Read:
		reply, err = r.Servers.Query(ctx, o, m.Request(body))
	default:
		reply.Body, err = r.Servers.Operate(ctx, o.Token, m.Request(body))
		err = r.Servers.UncertainCall(ctx, "", err) // no server ID is needed, because err already has it
	}
	if err != nil {
		return err
	}
	return each(reply)
}

// stream receives a stream from a server of this datacenter. If a server fails before its first
// reply, stream tries the next one.
func (r Router) stream(ctx context.Context, o mvcc.ReadOptions, request []byte, each func(rpc.Reply) error) error {
	servers := r.Servers.Servers
	return method.Failover{
		Hold: method.For(r.Servers.Hold), GiveUp: r.Servers.None,
		Servers: func() ([]string, error) { return servers.List(), nil },
		Try: func(id string) (bool, error) {
			replied, err := r.streamFrom(ctx, id, o, request, each)
			switch {
			case err == nil:
				servers.Served(id)
			case ctx.Err() != nil:
				return false, ctx.Err()
			case !replied && method.Stream.Retry(err):
				servers.Failed(id)
				return true, err
			}
			return false, err
		},
	}.Run(ctx)
}

// streamFrom receives a stream from one server. It fails with [ErrSilent] if the next reply takes
// too long. replied reports whether any reply has arrived.
func (r Router) streamFrom(ctx context.Context, id string, o mvcc.ReadOptions, request []byte, each func(rpc.Reply) error) (replied bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := r.Servers.Hold + firstReplyGrace
	silence := time.AfterFunc(first, func() {
		cancel(fmt.Errorf("%w from server %s (timeout: %v per chunk, %v for the first)", ErrSilent, id, ChunkTimeout, first))
	})
	defer silence.Stop()
	err = r.Servers.Calls.Query(ctx, id, &rpc.QueryRequest{From: r.Servers.ID, Token: o.Token, Options: o, Query: request}, func(reply rpc.Reply) error {
		replied = true
		silence.Stop() // the time spent in each must not count against the server
		defer silence.Reset(ChunkTimeout)
		return each(reply)
	})
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	return replied, err
}
