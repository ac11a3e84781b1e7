package forward

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
)

// CacheStatus describes the answers of a discovery cache that no server vouches for. It is not filtered by ACLs.
type CacheStatus struct {
	// Held lists each held instance or node once, by service, node and ID.
	Held []HeldInstance
	// Stale counts the results in use that cannot be refreshed, and Age is that of the oldest.
	Stale int
	Age   time.Duration
	// FileError is why the last attempt to save the cache failed, or nil.
	FileError error
}

// HeldInstance is an instance that the agent adds to its answers. Service is nil for a node.
type HeldInstance struct {
	health.Entry
	// Until is when it is released at the latest.
	Until time.Time
}

// Status returns the current status. That of a nil Copies is zero.
func (c *Copies) Status() (s CacheStatus) {
	if c == nil {
		return s
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	held := map[health.HeldTarget]HeldInstance{}
	for _, e := range c.kept {
		if e.err != nil && !e.resting && e.value != nil && isDiscovery(e.q) && !findsNone(e.served().value) {
			s.Stale, s.Age = s.Stale+1, max(s.Age, e.age())
		}
		if e.hold == nil {
			continue
		}
		for _, i := range e.hold.items {
			if until := e.hold.deadline(); i.Node != nil && !i.down && until.After(held[i.target].Until) {
				held[i.target] = HeldInstance{i.Entry, until}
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
