package forward

import (
	"cmp"
	"context"
	"hash/fnv"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/coalesce"
)

// Pool provides the servers that gossip knows, and the estimated round-trip time to a member.
type Pool interface {
	Servers() []gossip.Member
	RTT(name string) (time.Duration, bool)
	// Leaving reports whether this agent is leaving the cluster. The servers then remove its
	// instances from the catalog, even if the agent is only restarting.
	Leaving() bool
	// Expects reports whether this agent has instances of a service, and has joined so recently
	// that they may not be in the catalog yet.
	Expects(service string) bool
	// FollowsRecovery reports whether this agent's cluster was created by a quorum recovery. It must
	// work even while the servers are down.
	FollowsRecovery() bool
}

// Router chooses the order in which this agent tries the servers. Near servers come first, and
// servers that have recently failed come last. Among near servers, each agent has its own fixed
// order. That spreads the agents over the servers, and lets each agent stay with one server for as
// long as that server works.
type Router struct {
	self, datacenter string
	pool             Pool

	// probe sends a server a request that needs a leader, and returns its error. If probe is nil, a
	// failed server is tried last for a fixed time, and is then used again without a test.
	probe func(ctx context.Context, id string) error
	// leaderProbe lets concurrent callers share one call of [Router.findServerWithLeader].
	leaderProbe coalesce.Group[string]

	mu              sync.Mutex
	avoided         map[string]*avoidance // servers that have recently failed, by ID
	pendingWrites   map[string]*pending   // writes that await a response, by server ID
	lastWriteFailed bool                  // the last write failed, or its outcome is unknown
	list            []string              // the last result of List, computed at the time listed
	listed          time.Time
}

// pending counts the writes that were sent to one server and have no response yet.
type pending struct {
	n     int
	since time.Time // when the first write was sent, or the latest write succeeded
}

// avoidance records why and until when the router tries a failed server only after all other
// servers.
type avoidance struct {
	until   time.Time
	backoff time.Duration // how long the server is currently avoided for
	probing bool          // a probe of the server is in flight
	// leaderless is set if the server has reported that it has no leader. The server then stays
	// last even if it responds to a request that needs no leader.
	leaderless bool
}

func newRouter(self, datacenter string, p Pool) *Router {
	r := &Router{self: self, datacenter: datacenter, pool: p, avoided: map[string]*avoidance{}, pendingWrites: map[string]*pending{}}
	r.leaderProbe.Ask = r.findServerWithLeader
	return r
}

// candidate is a live server, with the properties by which the router sorts it.
type candidate struct {
	id      string
	avoided bool
	far     bool
	rank    uint64 // this agent's own order among equal servers
}

// List returns the IDs of the servers that are alive, best first. The result is cached for up to
// serverListTTL.
func (r *Router) List() []string {
	now := time.Now()
	r.mu.Lock()
	list, fresh := r.list, now.Sub(r.listed) <= serverListTTL
	r.mu.Unlock()
	if fresh && len(list) > 0 {
		return list
	}
	list = r.choose(now)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list, r.listed = list, now
	return list
}

// choose computes the ordered list of servers, bypassing the cache of [Router.List].
func (r *Router) choose(now time.Time) []string {
	var list []candidate
	trips := map[string]time.Duration{}
	nearest := time.Duration(-1)
	servers := r.pool.Servers()
	// If this cluster was created by a recovery from a loss of quorum, skip servers that advertise
	// no cluster ID. Such a server is either still empty, or belongs to the former cluster and has
	// not announced its ID yet.
	recovered := r.pool.FollowsRecovery() ||
		slices.ContainsFunc(servers, func(m gossip.Member) bool { return m.Status == gossip.Alive && m.Tags[gossip.PredecessorTag] != "" })
	for _, m := range servers {
		if m.Status != gossip.Alive || m.ID == r.self || m.Tags[gossip.RecoveringTag] != "" || m.Tags["dc"] != r.datacenter || (recovered && m.Tags[gossip.ClusterTag] == "") {
			continue
		}
		if trip, ok := r.pool.RTT(m.Name); ok {
			trips[m.ID] = trip
			if nearest < 0 || trip < nearest {
				nearest = trip
			}
		}
		list = append(list, candidate{id: m.ID, rank: rendezvousHash(r.self, m.ID)})
	}
	for i := range list {
		trip, known := trips[list[i].id]
		list[i].far = known && trip > 2*nearest+nearRTTMargin
	}
	slices.SortFunc(list, func(a, b candidate) int {
		return cmp.Or(compareBool(a.far, b.far), cmp.Compare(a.rank, b.rank))
	})
	// A server that has failed is tried last until a probe succeeds. Probe it only if it would
	// otherwise be this agent's first choice. Probing any other server would cost that server a
	// connection from every agent, for no benefit.
	wanted := true
	for i := range list {
		list[i].avoided = r.avoids(list[i].id, now, wanted)
		wanted = wanted && list[i].avoided
	}
	slices.SortStableFunc(list, func(a, b candidate) int { return compareBool(a.avoided, b.avoided) })
	out := make([]string, len(list))
	for i, c := range list {
		out[i] = c.id
	}
	return out
}

// knowsAnyServer reports whether gossip lists any server other than this agent, whether it is alive
// or not.
func (r *Router) knowsAnyServer() bool {
	return slices.ContainsFunc(r.pool.Servers(), func(m gossip.Member) bool { return m.ID != r.self })
}

// Name returns the node name of a server for use in messages, or its quoted ID if the server is
// unknown.
func (r *Router) Name(id string) string {
	for _, m := range r.pool.Servers() {
		if m.ID == id {
			return m.Name
		}
	}
	return strconv.Quote(id)
}

// Failed makes the router try a server last for a while. That time is extended for as long as a
// probe shows that the server has no leader.
func (r *Router) Failed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.avoid(id)
}

// Report records that a call to a server has failed with err, so that the server is tried last.
//
// A live server keeps its place if the connection merely broke, or if the server is throttling new
// connections, as all servers then are. Moving would only make the agent connect to another server,
// and later to this one again.
func (r *Router) Report(id string, err error) {
	switch {
	case rpc.Leaderless(err):
		r.setLeaderless(id)
	case (!rpc.Broken(err) && !rpc.Throttled(err)) || !r.isAlive(id):
		r.Failed(id)
	}
}

// prefers reports whether the server is the router's first choice. It also returns true if no
// server is known.
func (r *Router) prefers(id string) bool {
	servers := r.List()
	return len(servers) == 0 || servers[0] == id
}

// isAlive reports whether gossip lists the server as alive.
func (r *Router) isAlive(id string) bool {
	return slices.ContainsFunc(r.pool.Servers(), func(m gossip.Member) bool { return m.ID == id && m.Status == gossip.Alive })
}

// Probe reports whether a server responds and has a leader. If not, it calls [Router.Failed].
func (r *Router) Probe(ctx context.Context, id string) bool {
	err := r.probe(ctx, id)
	if err != nil && ctx.Err() != context.Canceled {
		r.Failed(id)
	}
	return err == nil
}

// setLeaderless records that a server has reported having no leader. The server is tried last until
// it serves a request that needs a leader.
func (r *Router) setLeaderless(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.avoid(id).leaderless = true
}

// setLagging makes the router try a server last because the server lags behind the leader, like
// setLeaderless. Other servers that have failed earlier are probed again after at most the duration
// within, so that this agent soon has a server to move to.
func (r *Router) setLagging(id string, within time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	soon := time.Now().Add(within)
	for _, a := range r.avoided {
		if a.until.After(soon) {
			a.until = soon
		}
	}
	if a := r.avoided[id]; a == nil || !a.leaderless {
		r.avoid(id).leaderless = true
	}
}

// avoid makes the router try a server last, and returns the server's record. The caller must hold
// r.mu.
func (r *Router) avoid(id string) *avoidance {
	a := r.avoided[id]
	if a == nil {
		if len(r.avoided) >= maxAvoided {
			clear(r.avoided)
		}
		a = &avoidance{backoff: minAvoidTime}
		r.avoided[id] = a
	}
	a.until = time.Now().Add(a.backoff)
	r.list = nil
	return a
}

// Served records that a server has responded to a request, which undoes [Router.Failed]. A server
// that has reported having no leader stays last.
func (r *Router) Served(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.avoided[id]; a != nil && !a.leaderless {
		delete(r.avoided, id)
	}
}

// beginWrite records that a write is being sent to a server.
func (r *Router) beginWrite(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.pendingWrites[id]
	if c == nil {
		c = &pending{since: time.Now()}
		r.pendingWrites[id] = c
	}
	c.n++
}

// endWrite records that a write to a server has ended. made reports whether the write succeeded,
// which proves that the server has a leader.
func (r *Router) endWrite(id string, made bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.pendingWrites[id]
	if made {
		delete(r.avoided, id)
		c.since, r.lastWriteFailed = time.Now(), false
	}
	c.n--
	if c.n == 0 {
		delete(r.pendingWrites, id)
	}
}

// markWriteFailed records that a write has failed or has an unknown outcome. The next server may
// have no leader either, so the next write probes the servers first.
func (r *Router) markWriteFailed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastWriteFailed = true
}

// needsLeaderProbe reports whether the agent should check that a server has a leader before sending
// it a write. That is the case after a failed write, and while writes to that server have been
// pending for longer than hedgeDelay. A server without a leader would keep the write waiting for a
// long time before it fails.
func (r *Router) needsLeaderProbe(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.probe == nil {
		return false
	}
	c := r.pendingWrites[id]
	return r.lastWriteFailed || (c != nil && time.Since(c.since) > hedgeDelay)
}

// findServerWithLeader probes all servers concurrently, and returns the ID of the first one that
// turns out to have a leader. It returns an error if every server either has no leader or cannot be
// reached. It returns "" and no error if the probes are inconclusive, for example because the
// servers are slow.
func (r *Router) findServerWithLeader(ctx context.Context) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type asked struct {
		id  string
		err error
	}
	servers := r.choose(time.Now())
	answers := make(chan asked, len(servers))
	for _, id := range servers {
		go func() { answers <- asked{id, r.probe(ctx, id)} }()
	}
	var why error
	known := true
	for range servers {
		a := <-answers
		switch {
		case a.err == nil:
			return a.id, nil
		case rpc.Leaderless(a.err):
			why = a.err
		case !rpc.Unsent(a.err):
			known = false
		case why == nil:
			why = a.err
		}
	}
	if !known {
		return "", nil
	}
	return "", why
}

// suspect makes the router try the given servers last, until a background probe shows that they
// work. Such a probe is due at once.
func (r *Router) suspect(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if r.avoided[id] == nil {
			r.avoid(id).until = time.Now()
		}
	}
}

// avoids reports whether a server is currently tried last. If the time for which it is avoided has
// passed and wanted is set, avoids also starts a background probe. A successful probe returns the
// server to its usual place.
func (r *Router) avoids(id string, now time.Time, wanted bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.avoided[id]
	switch {
	case a == nil:
		return false
	case a.probing || !now.After(a.until):
	case r.probe == nil:
		delete(r.avoided, id)
		return false
	case wanted:
		a.probing = true
		go r.probeAvoided(id, a)
	}
	return true
}

// probeAvoided probes a server that is tried last because it has failed. If the probe succeeds, the
// server returns to its usual place. Otherwise it stays last, for a longer time than before.
func (r *Router) probeAvoided(id string, a *avoidance) {
	can := r.probe(context.Background(), id) == nil
	r.mu.Lock()
	defer r.mu.Unlock()
	a.probing = false
	if can {
		if r.avoided[id] == a {
			delete(r.avoided, id)
		}
		return
	}
	a.backoff = backoff.Next(a.backoff, maxAvoidTime)
	a.until = time.Now().Add(a.backoff)
}

// rendezvousHash returns the number by which an agent orders the servers. With rendezvous hashing
// (Thaler and Ravishankar, 1998), adding or removing a server moves only the agents that use that
// server before or afterwards.
func rendezvousHash(agent, server string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(agent))
	_, _ = h.Write([]byte{0})
	_, _ = h.Write([]byte(server))
	x := h.Sum64()
	// The upper bits of an FNV hash depend little on the last input bytes, so mix all bits (Steele
	// et al., 2014).
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
