package api

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// cacheable is a handler result whose body depends only on the request and on the index and epoch
// in meta. The response cache encodes it once for all identical requests. One change to a service
// can wake thousands of blocking queries, which then share that encoding.
type cacheable struct {
	meta mvcc.Meta
	// build returns the value to encode. It is not called on a cache hit.
	build func() any
}

// orderedCacheable is a [cacheable] result whose body also depends on the order of its rows.
type orderedCacheable struct {
	cacheable
	order rowOrder
}

// rowOrder identifies the order in which ?near sorts a list. The zero value means that the list
// keeps its stored order.
type rowOrder struct {
	// index and epoch identify the version of the network coordinates that were used for sorting.
	index, epoch uint64
	originFirst  bool
}

// bodyKey is the key of the response cache.
type bodyKey struct {
	pattern, rest string
	// query holds the query parameters that affect the body. It is not fully normalized, so
	// equivalent requests can have different keys.
	query string
	// epoch is the [mvcc.Meta.Epoch] of the rows, and orderEpoch is that of the coordinates used for
	// sorting. Callers whose ACLs show them different rows get different epochs, and so never share
	// a body.
	epoch, orderEpoch uint64
	// ownTool is set for Muster's commands and the Web UI, which see more rows; see [call.host].
	ownTool bool
}

// clone returns a copy of the key with its own strings, so that a cache entry does not keep the
// whole request in memory.
func (k bodyKey) clone() bodyKey {
	k.rest, k.query = strings.Clone(k.rest), strings.Clone(k.query)
	return k
}

// body is an entry of the response cache. It is valid only for results with the same index and row
// order.
type body struct {
	index uint64
	order rowOrder

	encode sync.Once
	plain  []byte
	err    error
	zip    sync.Once
	zipped []byte
}

// bodyOf returns the response cache's entry for a request whose result has the given index and
// order. A new entry is empty, and the first request that uses it encodes the body. If the cache
// already has a newer result, bodyOf returns a temporary entry that is not cached.
func (h *Handler) bodyOf(key bodyKey, index uint64, order rowOrder) *body {
	fresh := func() *body { return &body{index: index, order: order} }
	valid := func(b *body) bool { return b.index == index && b.order == order }
	old, ok := cache.Get(h.encoded, key)
	switch {
	case ok && valid(old):
		return old
	case ok && old.index > index:
		return fresh()
	}
	return cache.GetOrPut(h.encoded, key.clone(), valid, fresh)
}

// resizeBody updates the size of a cache entry whose body was just encoded or compressed. If ok is
// false, it evicts the entry instead, so that a later request tries again.
func (h *Handler) resizeBody(key bodyKey, of *body, ok bool) {
	size := len(key.rest) + len(key.query) + cap(of.plain) + cap(of.zipped)
	if !ok {
		size = math.MaxInt
	}
	cache.Resize(h.encoded, key.clone(), func(b *body) bool { return b == of }, size)
}

// Encoded returns how many times the handler has encoded a cacheable response or a stream event.
// Cache hits do not count.
func (h *Handler) Encoded() uint64 { return h.encodings.Load() }

// bodyNeutralParams lists the query parameters that do not affect the response body. Cache keys
// omit them.
var bodyNeutralParams = []string{"index", "wait", "stale", "consistent", "leader", "max_stale", "cached", "token"}

// key returns the request's cache key.
func (c *call) key() bodyKey {
	key := bodyKey{pattern: c.route.pattern, rest: c.rest, ownTool: c.isOwnTool()}
	count := 0
	for name := range c.query {
		if !slices.Contains(bodyNeutralParams, name) {
			count++
		}
	}
	switch {
	case count == 0:
	case len(c.query) == 1:
		key.query = c.r.URL.RawQuery
	default:
		key.query = c.bodyParams(count).Encode()
	}
	return key
}

// bodyParams returns the query parameters that affect the response body. count is their number.
func (c *call) bodyParams(count int) url.Values {
	out := make(url.Values, count)
	for name, values := range c.query {
		if !slices.Contains(bodyNeutralParams, name) {
			out[name] = values
		}
	}
	return out
}

// errNotEncoded is stored in a cache entry before its body is encoded. If the encoding panics, the
// other requests that wait for the entry get this error.
var errNotEncoded = errors.New("cannot encode the response")

// cacheFill buffers a response body for the cache. All cacheFills share a budget of maxFilling
// bytes, and total counts the bytes in use.
type cacheFill struct {
	total *atomic.Int64
	data  bytes.Buffer
}

func (f *cacheFill) Write(p []byte) (int, error) {
	if f.total.Add(int64(len(p))) > maxFilling && f.data.Len()+len(p) > maxBuffered {
		f.total.Add(-int64(len(p)))
		return 0, errBufferFull
	}
	return f.data.Write(p)
}

// release discards the buffer, and returns its bytes to the shared budget.
func (f *cacheFill) release() {
	f.total.Add(-int64(f.data.Len()))
	f.data = bytes.Buffer{}
}

// keep calls write, and returns a copy of its output. It fails with errBufferFull if the output
// does not fit in the budget.
func (f *cacheFill) keep(write func(io.Writer) error) ([]byte, error) {
	if err := write(f); err != nil {
		f.release()
		return nil, err
	}
	return bytes.Clone(f.data.Bytes()), nil
}

// writeCacheable responds with the body from the response cache, and encodes the body first if it
// is not cached yet. It streams a response that does not fit in the cache.
func (h *Handler) writeCacheable(c *call, v orderedCacheable) {
	key := c.key()
	if len(key.rest)+len(key.query) > maxKeptKey {
		h.writeJSON(c, http.StatusOK, v.build())
		return
	}
	key.epoch, key.orderEpoch = v.meta.Epoch, v.order.epoch
	b := h.bodyOf(key, v.meta.Index, v.order)
	var fill *cacheFill
	defer func() {
		if fill != nil {
			// Release the budget only after the response has been sent. A slow client keeps the
			// body in memory even if the cache has evicted it.
			fill.release()
		}
	}()
	b.encode.Do(func() {
		h.encodings.Add(1)
		b.err = errNotEncoded
		fill = &cacheFill{total: &h.cacheFillBytes}
		b.plain, b.err = fill.keep(func(w io.Writer) error { return c.encode(w, v.build()) })
		// Keep the entry of a body that is too large if the client accepts gzip, because the
		// compressed body may still fit in the cache.
		h.resizeBody(key, b, b.err == nil || (errors.Is(b.err, errBufferFull) && acceptsGzip(c.r.Header)))
	})
	large := errors.Is(b.err, errBufferFull)
	switch {
	case b.err != nil && !large:
		writeText(c.w, http.StatusInternalServerError, b.err.Error())
		return
	case large && acceptsGzip(c.r.Header):
		b.zip.Do(func() {
			var err error
			fill = &cacheFill{total: &h.cacheFillBytes}
			b.zipped, err = fill.keep(func(w io.Writer) error { return h.encodeZipped(c, w, v.build()) })
			h.resizeBody(key, b, err == nil)
		})
	case shouldCompress(c, b.plain):
		b.zip.Do(func() {
			b.zipped = h.zip(b.plain)
			h.resizeBody(key, b, true)
		})
	case !large:
		c.w.Header()["Content-Type"] = valueJSON
		c.send(http.StatusOK, b.plain)
		return
	}
	if !acceptsGzip(c.r.Header) || b.zipped == nil {
		h.writeJSON(c, http.StatusOK, v.build())
		return
	}
	c.w.Header()["Content-Type"], c.w.Header()["Content-Encoding"] = valueJSON, valueGzip
	c.send(http.StatusOK, b.zipped)
}

// encodeZipped writes the compressed JSON of a value to w.
func (h *Handler) encodeZipped(c *call, w io.Writer, value any) error {
	z := h.gzipWriters.Get().(*gzip.Writer)
	defer h.gzipWriters.Put(z)
	z.Reset(w)
	if err := c.encode(&limitedWriter{z, maxKeptZipped}, value); err != nil {
		return err
	}
	return z.Close()
}
