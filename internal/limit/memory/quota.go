package memory

import (
	"fmt"
	"net/netip"
	"sync"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Quota limits the memory that clients can hold indefinitely: connections, streams, watches and
// blocking queries. Unlike a [Budget], it refuses at once instead of waiting.
//
// A [Group] may hold at most [groupFactor] times the memory that is still free, so no group can use
// up the quota and lock out the others.
type Quota struct {
	limit func() Limit

	mu      sync.Mutex
	used    int64
	groups  map[Group]int64
	refused int64
}

// Group identifies a set of clients whose memory is counted together in a [Quota]. A group that
// holds too much is refused while other groups are still admitted.
type Group struct {
	// Kind names the resource that the clients hold, in the plural. It appears in error messages.
	Kind string
	// Token is the clients' ACL token, if it is known.
	Token string
	// Family optionally names a set of related groups. Together, they may hold at most
	// [familyFactor] times the memory that is still free.
	Family string
}

// familyFactor limits a [Group.Family] so that it always leaves an eighth of the quota to other
// clients, however many groups it has.
const familyFactor = 7

// Take adds bytes to a group, or fails with [mvcc.RetryElsewhere].
func (q *Quota) Take(g Group, bytes int) error {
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
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(g, -int64(bytes))
}

// add adds bytes, which may be negative, to the use of g and of its family. The caller must hold
// q.mu.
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

// TakeConnection charges a client's connection to the quota until done is called. It returns an
// error if no memory is left for the connection.
//
// Connections from loopback addresses have their own share. Otherwise remote clients could lock out
// the local clients that report the health of this node's instances.
func (q *Quota) TakeConnection(protocol string, client netip.Addr) (done func(), err error) {
	group := Group{Kind: protocol + " connections"}
	if client.IsLoopback() {
		group.Kind = "local " + group.Kind
	}
	if err := q.Take(group, ConnectionBytes); err != nil {
		return nil, err
	}
	return func() { q.Return(group, ConnectionBytes) }, nil
}
