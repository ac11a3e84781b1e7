package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// kind determines when a request may be repeated. The numbers cross the wire.
type kind byte

const (
	read    kind = 1 // has one reply and may be repeated
	stream  kind = 2 // may be repeated until its first reply
	change  kind = 3 // a peer call with side effects
	command kind = 4 // a log entry, which is sent with the Apply RPC
)

// request is an encoded request for the datacenter in its options.
type request struct {
	kind    kind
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
	if r.kind == command {
		var result []byte
		if result, err = calls.Apply(ctx, id, &rpc.ApplyRequest{Datacenter: o.Datacenter, Token: o.Token, Command: r.body}); err == nil {
			return false, each(rpc.Reply{Body: result})
		}
	} else {
		q := rpc.QueryRequest{Token: o.Token, Options: o, Short: o.Index == 0, Query: r.body}
		err = calls.Query(ctx, id, &q, func(reply rpc.Reply) error {
			replied = true
			return each(reply)
		})
	}
	switch {
	case err == nil, r.kind == stream && replied:
		return false, err
	case rpc.Unsent(err), rpc.Leaderless(err):
		return true, err
	case r.kind == read, r.kind == stream:
		return rpc.TryElsewhere(err), err
	case r.kind == command && rpc.Undone(err):
		return true, err
	case rpc.TryElsewhere(err): // includes a stopping server, which aborts running peer calls
		return false, &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf("no response from datacenter %s (%v): %s", o.Datacenter, err, textUncertain)}
	}
	return false, err
}

// wrap returns r as a client agent sends it to a local server:
//
//	[peer.Relay][kind 1][length of the server ID 1][server ID][body]
//
// Earlier releases ignore the datacenter of a peer call and would serve it locally, but they
// reject this call. They do check the datacenter of a command.
func (r request) wrap() request {
	if r.kind != command {
		r.body = slices.Concat([]byte{peer.Relay, byte(r.kind), byte(len(r.server))}, []byte(r.server), r.body)
	}
	return r
}

// unwrap is the inverse of wrap.
func unwrap(q *rpc.QueryRequest) (request, error) {
	const header = 3
	b := q.Query
	if len(b) < header || len(b) <= header+int(b[2]) || kind(b[1]) < read || kind(b[1]) > change {
		return request{}, &mvcc.Error{Code: mvcc.Invalid, Text: "the request for another datacenter is malformed"}
	}
	end := header + int(b[2])
	r := request{kind: kind(b[1]), options: q.Options, server: string(b[header:end]), body: b[end:]}
	r.options.Token = q.Token
	return r, nil
}

// textUncertain ends the error of a write whose outcome is unknown.
const textUncertain = "the change may still take effect, so read it back before retrying"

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
