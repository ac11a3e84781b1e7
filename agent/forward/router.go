package forward

import (
	"cmp"
	"context"
	"hash/fnv"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/coalesce"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/rpc"
)

// Pool is what is known of the members.
type Pool interface {
	Servers() []gossip.Member
	RTT(name string) (time.Duration, bool)
}

// Router chooses the servers that this agent asks. Which of several near ones comes
// first depends on the agent, so that many agents spread over the servers, and keep
// theirs for as long as it serves.
type Router struct {
	self, datacenter string
	pool             Pool
	recovered        func() bool // see [Config.Recovered]

	// probe asks a server for something that needs a leader, and returns why it could
	// not. Nil asks nothing: servers are then avoided for a time and no longer.
	probe func(ctx context.Context, id string) error
	// leaderProbe finds a server that could.
	leaderProbe coalesce.Group[string]

	mu              sync.Mutex
	avoided         map[string]*avoidance // servers that failed
	pendingWrites   map[string]*pending   // changes that servers were asked for and have not answered
	lastWriteFailed bool                  // the last change that ended was not made, or not for certain
	list            []string              // what List returned last, and when
	listed          time.Time
}

// pending counts the changes that a server was asked for and has not answered.
type pending struct {
	n     int
	since time.Time // when the first was sent, or one was made last
}

// avoidance says why and until when other servers go before one.
type avoidance struct {
	until   time.Time
	backoff time.Duration // how much longer, if the server still has no leader by then
	probing bool          // that is being found out
	// leaderless is set when the server said that it has no leader: an answer that
	// needs none does not prove otherwise.
	leaderless bool
}

func newRouter(self, datacenter string, p Pool) *Router {
	r := &Router{self: self, datacenter: datacenter, pool: p, avoided: map[string]*avoidance{}, pendingWrites: map[string]*pending{}}
	r.leaderProbe.Ask = r.findServerWithLeader
	return r
}

// candidate is a server that could be asked.
type candidate struct {
	id      string
	avoided bool
	far     bool
	rank    uint64 // the agent's own order
}

// List returns the IDs of the servers that are alive, best first. It may be as old as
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

// choose makes the list anew.
func (r *Router) choose(now time.Time) []string {
	var list []candidate
	trips := map[string]time.Duration{}
	nearest := time.Duration(-1)
	servers := r.pool.Servers()
	// After a recovery, a server without a cluster ID is still empty, or is a former server that has not announced its ID yet.
	recovered := (r.recovered != nil && r.recovered()) ||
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
	// Probing a server that would not come first would only cost it a connection from every agent.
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

// knowsAnyServer reports whether any server is a member, or was one lately, alive or not.
func (r *Router) knowsAnyServer() bool {
	return slices.ContainsFunc(r.pool.Servers(), func(m gossip.Member) bool { return m.ID != r.self })
}

// Name is what people know a server by: its name, or else its ID.
func (r *Router) Name(id string) string {
	for _, m := range r.pool.Servers() {
		if m.ID == id {
			return m.Name
		}
	}
	return strconv.Quote(id)
}

// Failed puts a server behind the others for a while, and for longer if it then has no
// leader.
func (r *Router) Failed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.avoid(id)
}

// Report records the error of a call. It puts the server behind the others, unless the connection merely broke,
// or all servers are busy with connections. The agent would then connect to another server, and later to this one again.
func (r *Router) Report(id string, err error) {
	switch {
	case rpc.Leaderless(err):
		r.setLeaderless(id)
	case (!rpc.Broken(err) && !rpc.Throttled(err)) || !r.isAlive(id):
		r.Failed(id)
	}
}

// prefers reports whether a server comes first.
func (r *Router) prefers(id string) bool {
	servers := r.List()
	return len(servers) == 0 || servers[0] == id
}

// isAlive reports whether gossip has a server as alive.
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

// setLeaderless puts a server behind the others because it said that it has no leader,
// until it does what needs one.
func (r *Router) setLeaderless(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.avoid(id).leaderless = true
}

// setLagging is setLeaderless for a server whose stale result was too old. The other servers are
// probed within a time, because this agent has to leave the lagging one as soon as it can.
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

// avoid puts a server behind the others; r.mu is held.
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

// Served takes back what Failed did: the server answered something.
func (r *Router) Served(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.avoided[id]; a != nil && !a.leaderless {
		delete(r.avoided, id)
	}
}

// beginWrite notes that a server is asked for a change.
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

// endWrite notes that a server answered a change, or was given up, and whether it made
// it: then it has a leader.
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

// markWriteFailed notes that a change was not made, or not for certain: the next server may
// have no leader either.
func (r *Router) markWriteFailed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastWriteFailed = true
}

// needsLeaderProbe reports whether a server is to be asked whether it has a leader before it
// is asked for a change. One that has none holds changes for long before it says so.
func (r *Router) needsLeaderProbe(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.probe == nil {
		return false
	}
	c := r.pendingWrites[id]
	return r.lastWriteFailed || (c != nil && time.Since(c.since) > hedgeDelay)
}

// findServerWithLeader asks all servers for something that needs a leader, and returns the first
// that could; none, if that cannot be found out this way, as of servers that are slow.
// Its error is that no server has a leader, or that none can be reached.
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

// suspect puts servers behind the others until it is found out, beside the requests,
// that they can be asked.
func (r *Router) suspect(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if r.avoided[id] == nil {
			r.avoid(id).until = time.Now()
		}
	}
}

// avoids reports whether other servers go before one. When that has been so for a
// while, it is found out, beside the requests, whether a wanted one can be asked again.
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

// probeAvoided finds out whether a server can be asked again.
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

// rendezvousHash is a number that orders the servers for one agent: the order of rendezvous
// hashing (Thaler and Ravishankar, 1998), so a server that comes or goes moves
// only the agents that get it or lose it.
func rendezvousHash(agent, server string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(agent))
	_, _ = h.Write([]byte{0})
	_, _ = h.Write([]byte(server))
	x := h.Sum64()
	// FNV's upper bits depend little on the last bytes: mix them (Steele et al., 2014).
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
