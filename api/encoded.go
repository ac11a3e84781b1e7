package api

import (
	"bytes"
	"errors"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/muster-sd/muster/kv/mvcc"
)

// shared is a handler result that depends only on the request and on the index and epoch in meta.
// It is encoded once for all identical requests.
type shared struct {
	meta mvcc.Meta
	// build returns the value to encode. It is not called on a cache hit.
	build func() any
}

// bodyKey is the key of the response cache.
type bodyKey struct {
	pattern, rest string
	// query holds the parameters that affect the body. It is not fully normalized.
	query string
}

// clone returns a key that does not keep the request in memory.
func (k bodyKey) clone() bodyKey {
	return bodyKey{k.pattern, strings.Clone(k.rest), strings.Clone(k.query)}
}

// body is a cached response, with the index and epoch at which it is valid.
type body struct {
	index, line uint64

	encode sync.Once
	plain  []byte
	err    error
	zip    sync.Once
	zipped []byte
}

// bodyOf returns the cache entry for a request at an index; its first user encodes it. A request
// with an older index gets an entry that is not cached.
func (h *Handler) bodyOf(key bodyKey, index, line uint64) *body {
	fresh := func() *body { return &body{index: index, line: line} }
	old, ok := h.encoded.Get(key)
	switch {
	case ok && old.line == line && old.index == index:
		return old
	case ok && old.line == line && old.index > index:
		return fresh()
	}
	return h.encoded.GetOrPut(key.clone(), func(b *body) bool { return b.index == index && b.line == line }, fresh)
}

// grown updates the size of a cache entry that was just encoded or compressed.
func (h *Handler) grown(key bodyKey, of *body) {
	size := len(key.rest) + len(key.query) + cap(of.plain) + cap(of.zipped)
	if of.err != nil {
		size = math.MaxInt // evicts the entry, so that a later request tries again
	}
	h.encoded.Resize(key, func(b *body) bool { return b == of }, size)
}

// Encoded returns how many cacheable responses and events have been encoded.
func (h *Handler) Encoded() uint64 { return h.encodings.Load() }

// unshaping lists the parameters that do not affect the body.
var unshaping = []string{"index", "wait", "stale", "consistent", "leader", "max_stale", "cached", "token"}

// key returns the request's cache key.
func (c *call) key() bodyKey {
	key := bodyKey{pattern: c.route.pattern, rest: c.rest}
	count := 0
	for name := range c.query {
		if !slices.Contains(unshaping, name) {
			count++
		}
	}
	switch {
	case count == 0:
	case len(c.query) == 1:
		key.query = c.r.URL.RawQuery
	default:
		key.query = c.shaping(count).Encode()
	}
	return key
}

// shaping returns the count parameters that affect the body.
func (c *call) shaping(count int) url.Values {
	out := make(url.Values, count)
	for name, values := range c.query {
		if !slices.Contains(unshaping, name) {
			out[name] = values
		}
	}
	return out
}

// errNotEncoded remains the error of a cache entry whose encoding panicked.
var errNotEncoded = errors.New("cannot encode the response")

// cacheFill buffers a response for the cache, within a budget that all requests share.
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

// release returns the buffer's share of the budget.
func (f *cacheFill) release() {
	f.total.Add(-int64(f.data.Len()))
	f.data = bytes.Buffer{}
}

// writeShared responds from the cache, or streams a response that does not fit in it.
func (h *Handler) writeShared(c *call, v shared) {
	key := c.key()
	if len(key.rest)+len(key.query) > maxKeptKey {
		h.writeJSON(c, http.StatusOK, v.build())
		return
	}
	b := h.bodyOf(key, v.meta.Index, v.meta.Line)
	var fill *cacheFill
	defer func() {
		if fill != nil {
			fill.release() // only now: a slow client holds the body even after its eviction
		}
	}()
	b.encode.Do(func() {
		h.encodings.Add(1)
		b.err = errNotEncoded
		fill = &cacheFill{total: &h.filling}
		if b.err = c.encode(fill, v.build()); b.err != nil {
			fill.release()
		} else {
			b.plain = bytes.Clone(fill.data.Bytes())
		}
		h.grown(key, b)
	})
	if errors.Is(b.err, errBufferFull) {
		h.writeJSON(c, http.StatusOK, v.build())
		return
	}
	if b.err != nil {
		writeText(c.w, http.StatusInternalServerError, b.err.Error())
		return
	}
	c.w.Header()["Content-Type"] = valueJSON
	if !zips(c, b.plain) {
		c.send(http.StatusOK, b.plain)
		return
	}
	b.zip.Do(func() {
		b.zipped = h.zip(b.plain)
		h.grown(key, b)
	})
	c.w.Header()["Content-Encoding"] = valueGzip
	c.send(http.StatusOK, b.zipped)
}
