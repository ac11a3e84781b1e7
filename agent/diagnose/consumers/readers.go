package consumers

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// otherDatacenters is the ID under which [Readers] records all reads from other datacenters. No
// real node has this ID.
const otherDatacenters = "(remote)"

// Readers records on a server which agents read each service. A server that waits for the service's
// consumers then needs to ask only those agents. Each record is called a note. The notes may
// include agents that do not read the service, but must never omit an agent that does.
type Readers struct {
	began time.Time
	seed  maphash.Seed

	mu      sync.Mutex
	byAgent map[string]*reader // by node ID
	notes   int
	// unnamed records the reads of all agents for which the map byAgent had no room.
	unnamed   note
	nextSweep time.Duration
}

type reader struct {
	// services has one record for each service that the agent reads, sorted by the hash of the
	// service's name.
	services []note
	// all records the agent's reads that can concern any service. It also records the reads for
	// which the list above had no room.
	all note
}

// note describes an agent's reads of one service.
type note struct {
	service uint32 // hash of the service's name
	// open counts the running reads. last is when the latest read ended, in seconds since
	// Readers.began and rounded up. It is zero if no read has ended.
	open, last uint32
}

// age returns the time since the last read, which is zero while a read is running. The boolean is
// false if there was no read within noteLifetime.
func (n note) age(now time.Duration) (time.Duration, bool) {
	if n.open > 0 {
		return 0, true
	}
	age := max(0, now-time.Duration(n.last)*time.Second)
	return age, n.last > 0 && age <= noteLifetime
}

// NewReaders returns an empty Readers. It knows nothing about reads before this call.
func NewReaders() *Readers {
	return &Readers{began: time.Now(), seed: maphash.MakeSeed(), byAgent: map[string]*reader{}}
}

// Observe wraps h in a handler that records which services each agent's queries and subscriptions
// read.
func (all *Readers) Observe(h rpc.Handler) rpc.Handler { return observed{h, all} }

type observed struct {
	rpc.Handler
	readers *Readers
}

// Query passes a query to the wrapped handler, and records which services it reads. It does not
// record reads of past states.
func (o observed) Query(ctx context.Context, r *rpc.QueryRequest, send func(rpc.Reply) error) error {
	if r.Options.AsOf.Asked() {
		return o.Handler.Query(ctx, r, send)
	}
	agent := r.From
	if r.Remote {
		agent = otherDatacenters
	}
	return o.Handler.Query(subscription.WithObserver(ctx, func(q any, blocks, begins bool) {
		for _, service := range state.ServicesRead(q, blocks) {
			o.readers.note(agent, service, begins)
		}
	}), r, send)
}

func (all *Readers) hash(service string) uint32 {
	return uint32(maphash.String(all.seed, strings.ToLower(service)))
}

func (r *reader) find(hash uint32) (int, bool) {
	return slices.BinarySearchFunc(r.services, hash, func(n note, hash uint32) int { return cmp.Compare(n.service, hash) })
}

// note records the start of an agent's read of a service if the last argument is true, and
// otherwise the read's end. An empty service name means any service.
func (all *Readers) note(agent, service string, begins bool) {
	hash, now := all.hash(service), time.Since(all.began)
	all.mu.Lock()
	defer all.mu.Unlock()
	if begins {
		all.sweep(now)
		all.place(agent, service != "", hash).open++
		return
	}
	// Decrement the most specific counter that has a running read: that of the service, of the
	// agent, or of all unnamed agents. This may not be the counter that the read incremented, if
	// the service's own counter was created later. The more general counter then stays too high
	// until the other read has ended too, which is harmless.
	n := &all.unnamed
	if r := all.byAgent[agent]; r != nil {
		if i, ok := r.find(hash); ok && service != "" && r.services[i].open > 0 {
			n = &r.services[i]
		} else if r.all.open > 0 {
			n = &r.all
		}
	}
	n.open--
	n.last = uint32(now/time.Second) + 1
}

// place returns the record in which a new read is counted. Normally that is the record for the
// agent and service. If the limits leave no room for that record, it is the agent's record for all
// services. If there is no room for the agent either, it is all.unnamed. The caller must hold
// all.mu.
func (all *Readers) place(agent string, named bool, hash uint32) *note {
	r := all.byAgent[agent]
	if r == nil {
		if len(all.byAgent) >= maxReaders {
			return &all.unnamed
		}
		r = &reader{}
		all.byAgent[strings.Clone(agent)] = r
	}
	i, found := r.find(hash)
	if !named || (!found && (len(r.services) >= maxNotesPerReader || all.notes >= maxNotes)) {
		return &r.all
	}
	if !found {
		r.services = slices.Insert(r.services, i, note{service: hash})
		all.notes++
	}
	return &r.services[i]
}

// sweep removes the expired notes, at most once every sweepInterval. The caller must hold all.mu.
func (all *Readers) sweep(now time.Duration) {
	if now < all.nextSweep {
		return
	}
	all.nextSweep = now + sweepInterval
	expired := func(n note) bool {
		_, ok := n.age(now)
		return !ok
	}
	for agent, r := range all.byAgent {
		if before := len(r.services); slices.ContainsFunc(r.services, expired) {
			r.services = slices.Clone(slices.DeleteFunc(r.services, expired))
			all.notes -= before - len(r.services)
		}
		if len(r.services) == 0 && expired(r.all) {
			delete(all.byAgent, agent)
		}
	}
}

// notes is one server's list of the agents that read a service.
type notes struct {
	// Readers holds the time since each agent's last read, by node ID.
	Readers map[string]time.Duration
	// Reach is how far back in time the server has recorded all reads.
	Reach time.Duration
	// Applied is the Raft index that the server had applied before it made this list.
	Applied uint64
}

func (all *Readers) of(service string) *notes {
	hash, now := all.hash(service), time.Since(all.began)
	all.mu.Lock()
	defer all.mu.Unlock()
	out := &notes{Readers: map[string]time.Duration{}, Reach: min(now, noteLifetime)}
	if age, ok := all.unnamed.age(now); ok {
		out.Reach = min(out.Reach, age)
	}
	for agent, r := range all.byAgent {
		n := r.all
		if i, ok := r.find(hash); ok {
			n.open, n.last = n.open+r.services[i].open, max(n.last, r.services[i].last)
		}
		if age, ok := n.age(now); ok {
			out.Readers[agent] = age
		}
	}
	return out
}
