package clientcache

import (
	"reflect"
	"slices"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// withSubstitute calls the given function with q, or with the same prepared query for another
// client address. A prepared query is cached separately for each client address, so a client with a
// new address has no cached result during an outage. The address affects only the order of the
// instances, so the result for another address can serve instead.
//
// A result from the cache is not sorted by distance for its new caller. The near parameter only
// puts the named node's instances first.
func (c *Cache) withSubstitute(o mvcc.ReadOptions, q any, read func(q any) (any, mvcc.Meta, error)) (any, mvcc.Meta, error) {
	execute, ok := q.(*prepared.Execute)
	if !ok || o.Mode != mvcc.Stale {
		return read(q)
	}
	other, inOutage := c.findSubstitute(o, execute)
	if inOutage {
		return read(other)
	}
	value, meta, err := read(q)
	if other != nil && err != nil && (isOutage(err) || err == errSettling) {
		return read(other)
	}
	return value, meta, err
}

// findSubstitute looks for the newest cached result of the same prepared query and token, but for
// another client address, and returns its query. inOutage reports whether that result cannot be
// refreshed, or has held instances. findSubstitute returns nil if q has a cached result of its own.
func (c *Cache) findSubstitute(o mvcc.ReadOptions, q *prepared.Execute) (other any, inOutage bool) {
	key, _ := c.keyOf(o, q)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.find(key); (e != nil && e.value != nil) || c.owners[key.ownerKey] == nil || c.maxAge == 0 {
		return nil, false
	}
	var newest *entry
	for e := range c.owners[key.ownerKey].entries {
		if e.key.datacenter == key.datacenter && sameButForAddress(e.q, *q) && (newest == nil || e.age() < newest.age()) {
			newest = e
		}
	}
	if newest == nil {
		return nil, false
	}
	return newest.q, newest.hold != nil || (newest.err != nil && newest.phase != resting)
}

func sameButForAddress(cached any, q prepared.Execute) bool {
	other, ok := cached.(*prepared.Execute)
	if ok {
		q.Address = other.Address
	}
	return ok && q == *other
}

// failoverError decides whether a prepared query's response may replace the cached result. It
// returns an error if the cached instances came from another datacenter, and the response lacks
// them only because that datacenter did not respond. Any other response shows that those instances
// are gone, or may no longer be read.
func (e *entry) failoverError(r outcome) error {
	cached, _ := e.value.(*prepared.Found)
	found, _ := r.value.(*prepared.Found)
	if r.err != nil || found == nil || cached == nil || len(cached.Entries) == 0 || found.Service != cached.Service {
		return nil
	}
	if !slices.ContainsFunc(found.Failures, func(f prepared.Failure) bool { return f.Datacenter == cached.Datacenter && !isFinal(&f.Cause) }) {
		return nil
	}
	return found.Err()
}

// missesFailover reports whether the entry has outdated instances from a failover datacenter. It
// compares them with r, the response to a caller's own read of the same prepared query. The entry's
// blocking query cannot detect such a change, because changes in another datacenter do not wake it.
func (e *entry) missesFailover(r outcome) bool {
	cached, _ := e.value.(*prepared.Found)
	found, _ := r.value.(*prepared.Found)
	return isVolatile(cached) && isVolatile(found) && !reflect.DeepEqual(found.Entries, cached.Entries)
}
