package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// This file handles the RPCs that a server receives from other agents: queries, commands,
// and calls about the server itself.

// Limits of the cache of encoded results: its number of entries, its size in bytes, and the length
// of a cacheable query in bytes. Longer queries are rarely repeated.
const (
	maxEncoded      = 8192
	maxEncodedBytes = 32 << 20
	maxEncodedQuery = 1 << 10
)

// RPCHandler serves the RPCs of other agents.
type RPCHandler struct {
	Store *Store
	// Calls has the handlers of the RPCs that are not queries of the state, by method number.
	Calls map[byte]method.Handler
	// encoded caches encoded results, keyed by the encoded query. When a change wakes many
	// identical blocking queries, the result is therefore encoded only once.
	encoded *cache.Cache[string, encodedAnswer]
}

// encodedAnswer is a cached, encoded result. It is valid only for the index and the state epoch at
// which it was read.
type encodedAnswer struct {
	index, epoch uint64
	reply        rpc.Reply
}

// NewRPCHandler returns a Handler that serves [method.Committed], subscriptions and the given calls.
func NewRPCHandler(store *Store, calls map[byte]method.Handler) *RPCHandler {
	h := &RPCHandler{Store: store, Calls: calls, encoded: cache.Join(store.Caches, cache.New[string, encodedAnswer](maxEncoded, maxEncodedBytes))}
	h.Calls[method.Committed.Number] = h.committed
	h.Calls[method.Differences.Number] = h.differences
	h.Calls[method.ListDifferences.Number] = h.differences
	h.Calls[method.Subscribe.Number] = func(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
		return store.Subscribe(ctx, body, send)
	}
	h.Calls[method.Resubscribe.Number] = func(ctx context.Context, _ *rpc.QueryRequest, body []byte, _ func(rpc.Reply) error) error {
		return store.Resubscribe(ctx, body)
	}
	return h
}

// Apply executes a command that another agent encoded.
func (h *RPCHandler) Apply(ctx context.Context, r *rpc.ApplyRequest) ([]byte, error) {
	result, err := h.Store.ApplyEncoded(ctx, mvcc.WriteOptions{Token: r.Token, Datacenter: r.Datacenter, Attempt: r.Attempt}, r.Command, r.Forwarded)
	// If this is a retry and the command itself failed, return the failure as an encoded result.
	// The sender must be able to distinguish the outcome of the write from a failure of this
	// attempt.
	if err != nil && (result.Err == nil || !r.Attempt.Repeat) {
		return nil, err
	}
	return state.EncodeResult(result)
}

// Query serves a query of the state, or another RPC.
func (h *RPCHandler) Query(ctx context.Context, r *rpc.QueryRequest, send func(rpc.Reply) error) error {
	if len(r.Query) == 0 {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "the query is empty"}
	}
	if number := r.Query[0]; number >= method.First {
		call, ok := h.Calls[number]
		if !ok {
			return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("RPC %#x needs a newer Muster", number)}
		}
		if err := method.Authorize(r); err != nil {
			return err
		}
		return call(ctx, r, r.Query[1:], send)
	}
	return h.read(ctx, r, r.Query, h.encode, send)
}

// differences serves [method.Differences] and [method.ListDifferences].
func (h *RPCHandler) differences(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var have subscription.Checksum
	query := body[copy(have[:], body):]
	return h.read(ctx, r, query, func(query []byte, q any, meta mvcc.Meta, value any) (rpc.Reply, error) {
		if _, ok := q.(*health.ServiceQuery); !ok && !state.HasListDiffs(q) {
			return rpc.Reply{}, &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the result of %T cannot be sent as differences", q)}
		}
		return h.Store.Differences(query, r.Token, value, meta, have)
	}, send)
}

// encoder encodes value, the result of a query. It receives the query both in encoded form (query)
// and in decoded form (q).
type encoder func(query []byte, q any, meta mvcc.Meta, value any) (rpc.Reply, error)

// read serves a query of the state.
func (h *RPCHandler) read(ctx context.Context, r *rpc.QueryRequest, query []byte, encode encoder, send func(rpc.Reply) error) error {
	q, err := state.DecodeQuery(query)
	if err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	o := r.Options
	o.Token = r.Token
	o.AsOf.Here = r.Forwarded
	observe := subscription.ObserverOf(ctx)
	observe(q, o.Index > 0, true)
	defer observe(q, o.Index > 0, false)
	value, meta, err := h.Store.Read(ctx, o, q)
	if mvcc.CodeOf(err) == mvcc.Denied {
		return &rpc.Denial{Err: err, Meta: meta}
	}
	if err != nil {
		return err
	}
	if (rpc.Stamp{Index: meta.Index, Epoch: meta.Epoch}) == r.Have && !state.HasTTL(value) {
		return send(rpc.Reply{Meta: meta, Same: true})
	}
	reply, err := encode(query, q, meta, value)
	if err != nil {
		return err
	}
	reply.Meta = meta
	return send(reply)
}

// encode encodes the result of any query. A large result is either shared through the cache or
// streamed, so that the server never holds a copy of it for each caller.
func (h *RPCHandler) encode(query []byte, q any, meta mvcc.Meta, value any) (rpc.Reply, error) {
	write := func(w io.Writer) error { return state.WriteQueryResult(w, value) }
	if !state.ServerCacheable(q) || len(query) > maxEncodedQuery {
		return rpc.NewReply(write, 0)
	}
	current := func(e encodedAnswer) bool { return e.index == meta.Index && e.epoch == meta.Epoch }
	e, err := cache.Build(h.encoded, string(query), current, func() (encodedAnswer, int, error) {
		reply, err := rpc.NewReply(write, cache.Largest(h.encoded)-len(query))
		// A streamed reply is larger than the cache's largest entry, so the cache does not store it.
		return encodedAnswer{meta.Index, meta.Epoch, reply}, len(query) + reply.Size(), err
	})
	return e.reply, err
}

// committed returns the commit index, if this server is the leader.
func (h *RPCHandler) committed(ctx context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	index, err := h.Store.Node.ReadIndex(ctx, len(body) > 0 && body[0] == 1)
	if err != nil {
		return ReadError(err)
	}
	h.Store.Node.Announce(index)
	return send(rpc.Reply{Body: binary.BigEndian.AppendUint64(nil, index)})
}
