package consumers

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/internal/subscription"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// otherDatacenters stands for all their agents among the readers. No node has this ID.
const otherDatacenters = "(remote)"

// Readers holds a server's notes of the agents that read each service, so that a wait need not ask the others.
// The notes may name too many agents, but not too few.
type Readers struct {
	began time.Time
	seed  maphash.Seed

	mu      sync.Mutex
	byAgent map[string]*reader // by node ID
	notes   int
	// unnamed covers the agents for which there is no room.
	unnamed   note
	nextSweep time.Duration
}

type reader struct {
	// services is sorted by hash.
	services []note
	// all covers the reads that concern any service, and those for which there is no room.
	all note
}

// note describes an agent's reads of one service.
type note struct {
	service uint32 // a hash
	// open counts the running reads. last is the end of the last one in seconds after Readers.began, rounded up, or zero.
	open, last uint32
}

// age returns the time since the last read, and whether that is recent enough to be remembered.
func (n note) age(now time.Duration) (time.Duration, bool) {
	if n.open > 0 {
		return 0, true
	}
	age := max(0, now-time.Duration(n.last)*time.Second)
	return age, n.last > 0 && age <= noteLifetime
}

// NewReaders returns empty notes, which are complete from now on.
func NewReaders() *Readers {
	return &Readers{began: time.Now(), seed: maphash.MakeSeed(), byAgent: map[string]*reader{}}
}

// Observe returns a handler that notes the queries and subscriptions that h serves.
func (all *Readers) Observe(h rpc.Handler) rpc.Handler { return observed{h, all} }

type observed struct {
	rpc.Handler
	readers *Readers
}

// Query serves a query.
func (o observed) Query(ctx context.Context, r *rpc.QueryRequest, send func(rpc.Reply) error) error {
	if r.Options.Past.Asked() {
		return o.Handler.Query(ctx, r, send)
	}
	agent := r.From
	if r.Remote {
		agent = otherDatacenters
	}
	return o.Handler.Query(subscription.WithObserver(ctx, func(q any, blocks, begins bool) {
		servicesOf(q, blocks, func(service string) { o.readers.note(agent, service, begins) })
	}), r, send)
}

// servicesOf calls each with the services whose clients a query may serve. An empty name stands for any.
func servicesOf(q any, blocks bool, each func(service string)) {
	switch q := q.(type) {
	case *health.ServiceQuery:
		each(q.Service)
	case *health.ServiceChecks:
		each(q.Service)
	case *prepared.ExecuteRemote:
		each(q.Service.Service)
	case *prepared.Execute:
		each("")
	case *catalog.Instances:
		if q.Service != "" {
			each(q.Service)
		}
	case *health.StateChecks:
		if blocks { // the client may have read the service long ago
			each("")
		}
	case *health.Changes:
		for _, f := range q.Of {
			if f.Kind == health.FollowService {
				each(f.Name)
			}
		}
	}
}

func (all *Readers) hash(service string) uint32 {
	return uint32(maphash.String(all.seed, strings.ToLower(service)))
}

func (r *reader) find(hash uint32) (int, bool) {
	return slices.BinarySearchFunc(r.services, hash, func(n note, hash uint32) int { return cmp.Compare(n.service, hash) })
}

// note records that a read begins or ends.
func (all *Readers) note(agent, service string, begins bool) {
	hash, now := all.hash(service), time.Since(all.began)
	all.mu.Lock()
	defer all.mu.Unlock()
	if begins {
		all.sweep(now)
		all.place(agent, service != "", hash).open++
		return
	}
	// A read that found no room may end after another has found some. The counts then stay too high until both have ended.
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

// place returns the most specific note for a read for which there is room.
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

// sweep removes the expired notes, if that is due.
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

// notes describes the readers of one service at one server.
type notes struct {
	// Readers holds the time since each agent's last read, by node ID.
	Readers map[string]time.Duration
	// Reach is how far back they are complete.
	Reach time.Duration
	// Applied is the index of the server's state before they were taken.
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
