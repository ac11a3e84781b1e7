package state

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// serverCached returns the declaration of q if servers cache its response, or nil.
func serverCached(q any) *querySpec {
	spec := schema.queries.of(q)
	if spec == nil || spec.cacheKey == nil || (spec.cacheIf != nil && !spec.cacheIf(q)) {
		return nil
	}
	return spec
}

// ServerCacheable reports whether q has a [CacheKey].
func ServerCacheable(q any) bool { return serverCached(q) != nil }

// ClientCacheable reports whether a client agent should cache the response to q, and later
// revalidate it by comparing its index with a server's. [HasTTL] describes the responses for which
// that is not possible.
func ClientCacheable(q any) bool {
	spec := schema.queries.of(q)
	return spec != nil && spec.clientCache && (spec.cacheIf == nil || spec.cacheIf(q))
}

// Subscribable reports whether a client agent may watch q through its subscription, which combines
// many blocking queries in one request to a server.
func Subscribable(q any) bool {
	spec := schema.queries.of(q)
	return spec != nil && spec.subscribe
}

// IsDiscovery reports whether q finds instances or their addresses. Agents can answer such a query
// from their disks while the cluster is unavailable.
func IsDiscovery(q any) bool {
	spec := schema.queries.of(q)
	return spec != nil && spec.discovery
}

// HasListDiffs reports whether the response to q is a list that package subscription can convert to
// service entries, so that a server can send it as differences from an earlier response.
func HasListDiffs(q any) bool {
	spec := schema.queries.of(q)
	return spec != nil && spec.listDiffs
}

// CacheKey returns the key of q in a server's response cache, or false if the
// response is not cached. Queries with equal keys have equal responses.
func CacheKey(q any) (string, bool) {
	spec := serverCached(q)
	if spec == nil {
		return "", false
	}
	return string(rune(spec.kind)) + spec.cacheKey(q), true
}

// IndexOf returns the [QueryResult.Changed] that q would have, without executing q, and makes w fire
// when the response may have changed. It returns false if q has no [CacheKey]. A cached response is
// valid for as long as IndexOf and [View.Epoch] are unchanged.
func (v *View) IndexOf(q any, w *mvcc.Watch) (uint64, bool) {
	spec := serverCached(q)
	if spec == nil {
		return v.restored, false
	}
	return max(spec.cacheIndex(v, q, w), v.restored), true
}

// HasTTL reports whether value is a KV entry with a TTL. Restarting the TTL changes the entry but
// not its index, so a cache cannot tell from the index whether such a response is still current.
func HasTTL(value any) bool {
	e, ok := value.(*kv.Entry)
	return ok && e != nil && e.TTL != 0
}

// selectorKey returns the cache key for a service name and its tag and metadata filters. Different
// arguments always have different keys.
func selectorKey(name string, tags []string, meta map[string]string) string {
	if len(tags) == 0 && len(meta) == 0 && !strings.HasPrefix(name, "?") {
		return name
	}
	b := binary.AppendUvarint([]byte("?"), uint64(len(tags)))
	add := func(s string) { b = append(binary.AppendUvarint(b, uint64(len(s))), s...) }
	add(name)
	for _, tag := range tags {
		add(tag)
	}
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		add(key)
		add(meta[key])
	}
	return string(b)
}
