// Package peer handles the RPCs that a server receives from other agents: queries, commands,
// and calls about the server itself.
package peer

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/cache"
	"github.com/muster-sd/muster/kv/mvcc"
)

// What an agent asks a server about the server itself, not about the state: the first
// byte of a query. Queries of the state have lower numbers. The numbers cross the wire:
// never reuse, never renumber.
const (
	Committed byte = 0xE0 // one byte: whether a quorum has to confirm; answered with 8 bytes
	Stats     byte = 0xE1 // how the server is
	Admit     byte = 0xE2 // a nonce: the server may vote again
	Keepalive byte = 0xE3 // stays open for as long as both sides live
	Operate   byte = 0xE4 // an operation as JSON, for the leader
	Save      byte = 0xE5 // an archive of the state, in pieces
	Upload    byte = 0xE6 // a piece of an archive
	Restore   byte = 0xE7 // an archive that was uploaded
	State     byte = 0xE8 // a snapshot of the leader's view, in pieces
	Status    byte = 0xE9 // who leads, and who takes part
	Bootstrap byte = 0xEA // a question about the first configuration, as JSON
	Reach     byte = 0xEB // names of members as JSON; answered with those that respond
	Relay     byte = 0xEF // a request for another datacenter

	// Other datacenters may make every call from here on.

	Probe       byte = 0xF0 // liveness; the reply says whether a leader is known
	FireEvent   byte = 0xF1 // a user event, as JSON
	Datacenters byte = 0xF2 // the known datacenters, nearest first
	Coordinates byte = 0xF4 // the WAN coordinates of all servers
	Keyring     byte = 0xF5 // a keyring operation, encrypted with a gossip key
)

// firstCall is the lowest of these numbers.
const firstCall = Committed

const (
	// maxEncoded is how many encoded answers are kept for the next agent that asks the
	// same, and maxEncodedBytes their size in all.
	maxEncoded      = 8192
	maxEncodedBytes = 32 << 20
	// maxEncodedQuery is the longest query in bytes whose answer is kept: longer ones are
	// not asked twice.
	maxEncodedQuery = 1 << 10
)

// Call answers one kind of call; body is what follows its number.
type Call func(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error

// Handler answers the calls of other agents.
type Handler struct {
	Store *replica.Store
	// Calls are those that are no question about the state, by their numbers.
	Calls map[byte]Call
	// encoded are answers as they are sent, by the bytes of the query, so that one change
	// is encoded once for all agents that wait for it.
	encoded *cache.Cache[string, encodedAnswer]
}

// encodedAnswer is true for an index and an epoch of the history.
type encodedAnswer struct {
	index, epoch uint64
	body         []byte
}

// NewHandler returns a Handler that answers [Committed] and the given calls.
func NewHandler(store *replica.Store, calls map[byte]Call) *Handler {
	h := &Handler{Store: store, Calls: calls, encoded: cache.New[string, encodedAnswer](maxEncoded, maxEncodedBytes)}
	h.Calls[Committed] = h.committed
	return h
}

// Apply carries out a command that another agent encoded.
func (h *Handler) Apply(ctx context.Context, r *rpc.ApplyRequest) ([]byte, error) {
	result, err := h.Store.ApplyEncoded(ctx, mvcc.WriteOptions{Token: r.Token, Datacenter: r.Datacenter}, r.Command, r.Forwarded)
	if err != nil {
		return nil, err
	}
	return state.EncodeResult(result)
}

// Query answers a question about the state, or about this server.
func (h *Handler) Query(ctx context.Context, r *rpc.QueryRequest, send func(rpc.Reply) error) error {
	if len(r.Query) == 0 {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "the query is empty"}
	}
	if number := r.Query[0]; number >= firstCall {
		call, ok := h.Calls[number]
		if !ok {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("RPC %#x needs a newer Muster", number)}
		}
		if r.Client && (number == Admit || number == State || number == Bootstrap || number == Reach) {
			return &mvcc.Error{Code: mvcc.Denied, Text: "this RPC requires a server certificate (verify_server_hostname)"}
		}
		if r.Remote && !openToRemote(number) {
			return &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("RPC %#x is not available to other datacenters", number)}
		}
		return call(ctx, r, r.Query[1:], send)
	}
	q, err := state.DecodeQuery(r.Query)
	if err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	o := r.Options
	o.Token = r.Token
	o.Past.Here = r.Forwarded
	value, meta, err := h.Store.Read(ctx, o, q)
	if err != nil {
		return err
	}
	if (rpc.Stamp{Index: meta.Index, Line: meta.Line}) == r.Have && !state.Mortal(value) {
		return send(rpc.Reply{Meta: meta, Same: true})
	}
	body, err := h.encode(r.Query, q, meta, value)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Meta: meta, Body: body})
}

// openToRemote reports whether other datacenters may make a call.
func openToRemote(call byte) bool {
	switch call {
	case Stats, Operate, Save, Upload, Restore, Status:
		return true
	}
	return call >= Probe
}

// encode encodes an answer, or takes the bytes of an equal one. The bytes are shared:
// nobody may write to them.
func (h *Handler) encode(query []byte, q any, meta mvcc.Meta, value any) ([]byte, error) {
	if !state.ServerCacheable(q) || len(query) > maxEncodedQuery {
		return state.EncodeAnswer(value)
	}
	if e, ok := h.encoded.Get(string(query)); ok && e.index == meta.Index && e.epoch == meta.Line {
		return e.body, nil
	}
	body, err := state.EncodeAnswer(value)
	if err == nil {
		h.encoded.Put(string(query), encodedAnswer{meta.Index, meta.Line, body}, len(query)+cap(body))
	}
	return body, err
}

// committed answers how far the log is committed, if this server leads.
func (h *Handler) committed(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	index, err := h.Store.Node.ReadIndex(ctx, len(body) > 0 && body[0] == 1)
	if err != nil {
		return replica.ReadError(err)
	}
	h.Store.Node.Announce(index)
	return send(rpc.Reply{Body: binary.BigEndian.AppendUint64(nil, index)})
}

// SendJSON answers with a value.
func SendJSON(send func(rpc.Reply) error, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: b})
}

// PieceSize is how many bytes of an archive or a snapshot go from agent to agent at once.
const PieceSize = 256 << 10

// Writer sends what is written to it to another agent, in pieces.
type Writer struct {
	Meta mvcc.Meta
	Send func(rpc.Reply) error
}

// Write sends b.
func (w *Writer) Write(b []byte) (int, error) {
	for done := 0; done < len(b); {
		n := min(len(b)-done, PieceSize)
		if err := w.Send(rpc.Reply{Meta: w.Meta, Body: append([]byte(nil), b[done:done+n]...), More: true}); err != nil {
			return done, err
		}
		done += n
	}
	return len(b), nil
}
