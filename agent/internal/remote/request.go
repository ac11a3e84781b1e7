package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// request is an encoded request for the datacenter in its options.
type request struct {
	kind    method.Kind
	options mvcc.ReadOptions
	server  string // the node ID of the only server that may serve it, or empty
	body    []byte
}

// A hop delivers requests: the [Gateway] on a server, and a relay on a client agent.
type hop interface {
	do(ctx context.Context, r request, each func(rpc.Reply) error) error
	known(ctx context.Context) []string
}

// attempt sends r to one server. It reports retry if that server was unable to serve the request
// and repeating it is safe.
func (r request) attempt(ctx context.Context, calls forward.Caller, id string, each func(rpc.Reply) error) (retry bool, err error) {
	o, replied := r.options, false
	if r.kind == method.Command {
		var result []byte
		if result, err = calls.Apply(ctx, id, &rpc.ApplyRequest{Datacenter: o.Datacenter, Token: o.Token, Command: r.body}); err == nil {
			return false, each(rpc.Reply{Body: result})
		}
	} else {
		q := rpc.QueryRequest{Token: o.Token, Options: o, Short: o.Index == 0, Expires: r.kind == method.Change, Query: r.body}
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
	case rpc.TryElsewhere(err): // includes a stopping server, which aborts running peer calls
		return false, &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf("no response from datacenter %s (%v): %s", o.Datacenter, err, textUncertain)}
	}
	return false, err
}

// wrap returns r as a client agent sends it to a local server:
//
//	[method.Relay][kind 1][length of the server ID 1][server ID][body]
//
// Earlier releases ignore the datacenter of a peer call and would serve it locally, but they
// reject this call. They do check the datacenter of a command.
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
	r := request{kind: method.Kind(b[1]), options: q.Options, server: string(b[header:end]), body: b[end:]}
	r.options.Token = q.Token
	return r, nil
}

// textUncertain ends the error of a write whose outcome is unknown.
const textUncertain = "the change " + mvcc.TextUncertain + ", so read it back before retrying"

var errNoPath = &mvcc.Error{Code: mvcc.NoPath, Text: "No path to datacenter"}

// unreachable returns the Consul-compatible error for a datacenter that is down.
func unreachable(datacenter string, cause error) error {
	return &mvcc.Error{Code: mvcc.Unreachable, Text: fmt.Sprintf("Remote DC has no server currently reachable: %s: %v", datacenter, cause)}
}

// answered reports whether a call got a response, even a negative one.
func answered(err error) bool {
	_, coded := errors.AsType[*mvcc.Error](err)
	return err == nil || coded
}
