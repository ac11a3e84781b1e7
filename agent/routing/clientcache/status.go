package clientcache

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
)

// Status describes the results that a discovery cache serves although no server confirms them. It
// is not filtered by ACLs.
type Status struct {
	// Held lists each instance or node that the cache adds to the servers' results, sorted by
	// service, node and ID. It omits those that are held only for a token that the servers have
	// lost and that is no longer in use.
	Held []HeldInstance
	// Stale is the number of other results that are in use but cannot be refreshed. Age is the age
	// of the oldest of them.
	Stale int
	Age   time.Duration
	// FileError is why the last attempt to save the cache failed, or nil.
	FileError error
}

// HeldInstance is an instance or node that the agent adds to its results, because the servers may
// have lost it. Service is nil for a node.
type HeldInstance struct {
	health.Entry
	// Until is the latest time at which the agent stops adding the instance.
	Until time.Time
	// LostToken is set if the instance is held only for tokens that the servers do not know. In
	// that case, the catalog may well contain the instance.
	LostToken bool
}

// Status returns the cache's current status. It returns the zero value if c is nil.
func (c *Cache) Status() (s Status) {
	if c == nil {
		return s
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	held := map[health.HeldTarget]HeldInstance{}
	for key, o := range c.owners {
		inUse := c.inUse(key, o)
		for e := range o.entries {
			lostToken := e.hold != nil && isMissingToken(e.err)
			if key.hashed || (lostToken && !inUse) {
				continue
			}
			if named := e.hold != nil && e.hold.addTo(held, lostToken); named && lostToken {
				continue
			}
			if e.err != nil && e.phase != resting && state.IsDiscovery(e.q) && !FindsNone(e.served().value) {
				s.Stale, s.Age = s.Stale+1, max(s.Age, e.age())
			}
		}
	}
	for _, i := range held {
		s.Held = append(s.Held, i)
	}
	slices.SortFunc(s.Held, func(a, b HeldInstance) int {
		x, y := targetOf(a.Entry), targetOf(b.Entry)
		return cmp.Or(cmp.Compare(x.Service, y.Service), cmp.Compare(x.Node, y.Node), cmp.Compare(x.ID, y.ID))
	})
	if c.file != nil {
		s.FileError = c.file.err
	}
	return s
}

// inUse reports whether a token is one of the agent's own, or a client has recently presented it.
func (t *table) inUse(key ownerKey, o *owner) bool {
	return time.Since(o.presented) < tokenUseWindow || slices.Contains(t.ownTokens(), key.token)
}

// ownTokens returns the agent's tokens that can read the catalog.
func (t *table) ownTokens() []string {
	if t.config.Tokens == nil {
		return nil
	}
	return slices.Compact([]string{t.config.Tokens.DNS(), t.config.Tokens.Agent()})
}

// addTo adds the lost instances and nodes that the cache still serves from h to the map held. It
// skips those that are hidden because they have stopped, and reports whether it has found any.
func (h *hold) addTo(held map[health.HeldTarget]HeldInstance, lostToken bool) (added bool) {
	for _, i := range h.items {
		if i.Node == nil || i.down {
			continue
		}
		merged, seen := held[i.target]
		if i.ends.After(merged.Until) {
			merged.Entry, merged.Until = i.Entry, i.ends
		}
		merged.LostToken = lostToken && (!seen || merged.LostToken)
		held[i.target], added = merged, true
	}
	return added
}
