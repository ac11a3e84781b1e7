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
}

// Take adds bytes to a group, or fails with [mvcc.RetryElsewhere].
func (q *Quota) Take(g Group, bytes int) error {
	if q == nil {
		return nil
	}
	limit := q.limit()
	q.mu.Lock()
	defer q.mu.Unlock()
	held := q.groups[g] + int64(bytes)
	if free := limit.Clients() - q.used - int64(bytes); held/groupFactor > free {
		q.refused++
		return &mvcc.Error{Code: mvcc.RetryElsewhere, Text: fmt.Sprintf(
			"too many %s: they take %d bytes, and a memory limit of %d bytes (%s) allows %d for all clients together; use another agent, or add memory",
			g.Kind, q.groups[g], limit.Bytes, limit.Source, limit.Clients())}
	}
	q.groups[g], q.used = held, q.used+int64(bytes)
	return nil
}

// Return gives back bytes that [Quota.Take] has granted.
func (q *Quota) Return(g Group, bytes int) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used -= int64(bytes)
	if q.groups[g] -= int64(bytes); q.groups[g] == 0 {
		delete(q.groups, g)
	}
}

// Usage returns the current usage.
func (q *Quota) Usage() Usage {
	capacity := q.limit().Clients()
	q.mu.Lock()
	defer q.mu.Unlock()
	return Usage{Bytes: q.used, Capacity: capacity, Refused: q.refused}
}
