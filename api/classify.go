package api

import (
	"hash/maphash"
	"net/http"
	"net/url"
	"strings"

	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/limit/fair"
)

// Classify returns the kind of a request and the token that the client sent. The connection limits
// use both to decide which connections to keep. Classify does not read the request body, and never
// blocks.
func (h *Handler) Classify(r *http.Request) (kind fair.Kind, token string) {
	rt, rest := h.match(requestPath(r.URL))
	c := call{h: h, r: r, route: rt}
	// Ignore errors here. A malformed path or query is rejected later, when the request is served.
	c.rest, _ = url.PathUnescape(rest)
	_ = c.parseQuery()
	return c.kind(), c.sentToken()
}

func (c *call) kind() fair.Kind {
	if c.route == nil {
		return fair.Short
	}
	if _, ok := c.route.methods[c.r.Method]; !ok {
		return fair.Short
	}
	index := c.value("index")
	switch blocks := c.r.Method == http.MethodGet && ((index != "" && index != "0") || c.value("hash") != ""); {
	case c.route.kind == fair.Vital, c.route.kind == fair.Waiting:
		return c.route.kind
	case c.route.kind == fair.LockWatch && c.r.Method == http.MethodGet && c.readsLock(blocks):
		return fair.LockWatch
	case blocks:
		return fair.Waiting
	}
	return fair.Short
}

// readsLock reports whether a KV read probably watches the key of a lock or the prefix of a
// semaphore. blocks says whether the read is a blocking query. There are two cases:
//
//   - The lock was recently acquired through this agent, and the read is blocking or consistent. A
//     consistent read counts because a lock holder's first read does not block.
//   - The read is both blocking and consistent, as the lock helpers of Consul's Go client send it.
//     This covers a lock that was acquired through another agent, or before a restart.
//
// Such reads are protected at the connection limit, because a client gives up its lock when its
// query for the lock's key fails with status 429.
func (c *call) readsLock(blocks bool) bool {
	return ((blocks || c.has("consistent")) && c.h.locks.has(c.rest, c.recursive())) || (blocks && c.has("consistent"))
}

// recentLocks remembers the keys that were most recently locked through this agent. It also
// remembers the parent prefix of each key, because the clients of a semaphore watch that prefix.
type recentLocks struct {
	seed   maphash.Seed
	hashes *cache.Cache[uint64, struct{}]
}

func newRecentLocks() recentLocks {
	return recentLocks{maphash.MakeSeed(), cache.New[uint64, struct{}](maxRecentLocks, 0)}
}

func (l recentLocks) add(key string) {
	cache.Put(l.hashes, l.hash(key, false), struct{}{}, 0)
	cache.Put(l.hashes, l.hash(key[:strings.LastIndexByte(key, '/')+1], true), struct{}{}, 0)
}

func (l recentLocks) has(name string, prefix bool) bool {
	_, ok := cache.Get(l.hashes, l.hash(name, prefix))
	return ok
}

func (l recentLocks) hash(name string, prefix bool) uint64 {
	type entry struct {
		name   string
		prefix bool
	}
	return maphash.Comparable(l.seed, entry{strings.Trim(name, "/"), prefix})
}
