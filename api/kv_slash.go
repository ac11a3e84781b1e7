package api

import (
	"context"
	"net/url"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// keyRead is a KV query that can be made for any key or prefix.
//
// Scripts often write keys like paths, "/app/name" for "app/name", but a key may also really begin
// with a slash. A read therefore uses the literal name if the caller can see such keys, and
// otherwise falls back to the name without its leading slash. A literal key that the caller may not
// read counts as absent, so the response does not reveal whether that key exists. Writes and
// transactions never fall back.
//
// Each name is read with an ordinary query, so the fallback needs no ACL rule of its own.
// The index of the response covers both names: a blocking query for
// "/app" that has fallen back to "app" returns when "app" changes, and also when "/app" is created.
type keyRead[R any] struct {
	query func(name string) any
	found func(R) bool
}

// keyResult is the result of a keyRead.
type keyResult[R any] struct {
	value R
	meta  mvcc.Meta
	// names are the keys or prefixes whose modification can change the result.
	names []string
}

// run evaluates the query for the key or prefix in the request path.
func (k keyRead[R]) run(c *call, o mvcc.ReadOptions) (R, mvcc.Meta, error) {
	fallback, slash := strings.CutPrefix(c.rest, "/")
	if !slash || c.h.blocked(c.route.before+url.PathEscape(fallback)) {
		return read[R](c, o, k.query(c.rest))
	}
	r, err := k.resolve(c, o, fallback)
	if err == nil && o.Index > 0 {
		k.wait(c, o, r.names)
		r, err = k.resolve(c, o, fallback)
	}
	return r.value, r.meta, err
}

// resolve returns the current result without blocking. It reads the literal name first, and then
// fallback, which is the name without its leading slash. It returns a permission error only if the
// caller may read neither name.
func (k keyRead[R]) resolve(c *call, o mvcc.ReadOptions, fallback string) (keyResult[R], error) {
	o.Index, o.Wait = 0, 0
	get := func(name string) (keyResult[R], error) {
		value, meta, err := read[R](c, o, k.query(name))
		return keyResult[R]{value, meta, []string{name}}, err
	}
	literal, err := get(c.rest)
	if mvcc.CodeOf(err) == mvcc.Denied {
		return get(fallback)
	}
	if err != nil || k.found(literal.value) {
		return literal, err
	}
	r, err := get(fallback)
	if mvcc.CodeOf(err) == mvcc.Denied {
		return literal, nil
	}
	if err != nil {
		return r, err
	}
	if r.meta.Index > literal.meta.Index {
		// Read the literal name again. If that key was created between the two reads, the
		// response's index would already cover its creation, and the client's next blocking query
		// would miss the key.
		if again, err := get(c.rest); err != nil || k.found(again.value) {
			return again, err
		}
	}
	r.meta.Index = max(r.meta.Index, literal.meta.Index)
	r.meta.Filtered = r.meta.Filtered || literal.meta.Filtered
	r.names = append(r.names, c.rest)
	return r, nil
}

// wait blocks until the blocking query for any of the names returns, or the agent shuts down.
func (k keyRead[R]) wait(c *call, o mvcc.ReadOptions, names []string) {
	ctx, cancel := context.WithCancel(c.r.Context())
	defer cancel()
	defer context.AfterFunc(c.h.draining, cancel)()
	for _, name := range names {
		go func() {
			defer cancel()
			// Ignore the result and the error. The caller reads again afterwards, and reports an
			// error that persists.
			_, _, _ = c.h.Store.Read(ctx, o, k.query(name))
		}()
	}
	<-ctx.Done()
}
