package memory

import (
	"fmt"
	"sync"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Quota bounds the memory that clients hold for as long as they like: connections, streams, watches and
// blocking queries. Unlike a [Budget], it never waits. A nil Quota grants everything.
//
// A group may hold only [groupFactor] times what is still free, so no group can exclude the others.
type Quota struct {
	limit func() Limit

	mu      sync.Mutex
	used    int64
	groups  map[Group]int64
	refused int64
}

// Group is a set of clients that compete with each other before they compete with others.
type Group struct {
	// Kind names what they hold, in the plural.
	Kind string
	// Token is their ACL token, if it is known.
	Token string
	// Family, unless it is empty, names groups that together may hold only [familyFactor] times what is still free.
	Family string
}

// familyFactor leaves an eighth of the quota to others, however many groups a family has.
const familyFactor = 7

// Take adds bytes to a group, or fails with [mvcc.RetryElsewhere].
func (q *Quota) Take(g Group, bytes int) error {
	if q == nil {
		return nil
	}
	limit := q.limit()
	q.mu.Lock()
	defer q.mu.Unlock()
	held, family := q.groups[g]+int64(bytes), q.groups[Group{Family: g.Family}]+int64(bytes)
	if free := limit.Clients() - q.used - int64(bytes); held/groupFactor > free || family/familyFactor > free {
		q.refused++
		return &mvcc.Error{Code: mvcc.RetryElsewhere, Text: fmt.Sprintf(
			"too many %s: they take %d bytes, and a memory limit of %d bytes (%s) allows %d for all clients together; use another agent, or add memory",
			g.Kind, q.groups[g], limit.Bytes, limit.Source, limit.Clients())}
	}
	q.add(g, int64(bytes))
	return nil
}

// Return gives back bytes that [Quota.Take] has granted.
func (q *Quota) Return(g Group, bytes int) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(g, -int64(bytes))
}

// add changes the bytes of a group and of its family. The lock must be held.
func (q *Quota) add(g Group, bytes int64) {
	q.used += bytes
	change := func(g Group) {
		q.groups[g] += bytes
		if q.groups[g] == 0 {
			delete(q.groups, g)
		}
	}
	if change(g); g.Family != "" {
		change(Group{Family: g.Family})
	}
}

// Usage returns the current usage.
func (q *Quota) Usage() Usage {
	capacity := q.limit().Clients()
	q.mu.Lock()
	defer q.mu.Unlock()
	return Usage{Bytes: q.used, Capacity: capacity, Refused: q.refused}
}
