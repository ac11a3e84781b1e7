package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// request is an encoded request for the datacenter that options names.
type request struct {
	kind    method.Kind
	options mvcc.ReadOptions
	server  string // the node ID of the only server that may serve it, or empty
	body    []byte
	write   attempt.Attempt // the ID and expiry of a command or change
	// These are the fields of the same names in [rpc.QueryRequest].
	sharing  rpc.Sharing
	hedge    *rpc.Hedge
	progress func()
}

// hop sends a request one step toward another datacenter. On a client agent, it is a [relay], which
// sends the request to a local server. On a server, it is a [Gateway], which sends the request
// across the WAN.
type hop interface {
	do(ctx context.Context, r request, each func(rpc.Reply) error) error
	known(ctx context.Context) []string
}

// attempt sends r to one server. retry is true if that server could not serve the request, and the
// request can safely be repeated.
func (r request) attempt(ctx context.Context, calls forward.Caller, id string, each func(rpc.Reply) error) (retry bool, err error) {
	o, replied := r.options, false
	if r.kind == method.Command {
		var result []byte
		if result, err = calls.Apply(ctx, id, &rpc.ApplyRequest{Datacenter: o.Datacenter, Token: o.Token, Attempt: r.write, Command: r.body}); err == nil {
			return false, each(rpc.Reply{Body: result})
		}
	} else {
		q := rpc.QueryRequest{Token: o.Token, Options: o, Short: o.Index == 0, Expires: r.kind == method.Change, Attempt: r.write, Query: r.body}
		q.Sharing, q.Hedge, q.Progress = r.sharing, r.hedge, r.progress
		err = calls.Query(ctx, id, &q, func(reply rpc.Reply) error {
			replied = true
			return each(reply)
		})
	}
	switch {
	case err == nil, r.kind == method.Stream && replied:
		return false, err
	case r.kind.Retry(err):
		return true, err
	case rpc.TryElsewhere(err): // also when a stopping server aborts a running RPC
		return false, &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf("no response from datacenter %s (%v): %s", o.Datacenter, err, textUncertain)}
	}
	return false, err
}

// wrap encodes r in the form in which a client agent sends it to a local server:
//
//	[method.Relay][kind 1][length of the server ID 1][server ID][body]
//
// The local server needs the kind to decide whether it may retry the request. Commands are not
// wrapped, because they have their own RPC.
func (r request) wrap() request {
	if r.kind != method.Command {
		r.body = method.Relay.Request([]byte{byte(r.kind), byte(len(r.server))}, []byte(r.server), r.body)
	}
	return r
}

// unwrap is the inverse of wrap.
func unwrap(q *rpc.QueryRequest) (request, error) {
	const header = 3
	b := q.Query
	if len(b) < header || len(b) <= header+int(b[2]) || method.Kind(b[1]) < method.Read || method.Kind(b[1]) > method.Change {
		return request{}, &mvcc.Error{Code: mvcc.Invalid, Text: "the request for another datacenter is malformed"}
	}
	end := header + int(b[2])
	r := request{kind: method.Kind(b[1]), options: q.Options, server: string(b[header:end]), body: b[end:], write: q.Attempt}
	r.options.Token = q.Token
	return r, nil
}

// textUncertain is the last part of the error message for a write whose outcome is unknown.
const textUncertain = "the change " + mvcc.TextUncertain + ", so read it back before retrying"

var errNoPath = &mvcc.Error{Code: mvcc.NoPath, Text: "No path to datacenter"}

// unreachable returns the Consul-compatible error for a datacenter that is down.
func unreachable(datacenter string, cause error) error {
	return &mvcc.Error{Code: mvcc.Unreachable, Text: fmt.Sprintf("Remote DC has no server currently reachable: %s: %v", datacenter, cause)}
}

// answered reports whether the server responded to a call, even if the response was an error.
func answered(err error) bool {
	_, coded := errors.AsType[*mvcc.Error](err)
	return err == nil || coded
}
