package clientcache

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	histories    = flag.Int("histories", 300, "number of random histories")
	firstHistory = flag.Int("first-history", 0, "seed of the first random history")
	historyTrace = flag.String("history-trace", "", "file that receives the responses of all histories, to compare two versions")
)

const (
	// maxDelay is the longest delay of a response.
	maxDelay = 3 * time.Second
	// catchUp is the time in which a cache learns of a change from healthy servers.
	catchUp = 3 * confirmationWait
	// external is the name of a node without an agent. If the servers lose its instance, nothing
	// registers that instance again.
	external = "c"
)

var modelNodes = []string{"a", "b", external}

// TestRandomHistories applies random sequences of events, called histories, to a cache and a model
// of its servers. The cache must drop no available instance, and must serve nothing that the
// servers have removed or revoked.
func TestRandomHistories(t *testing.T) {
	var traces strings.Builder
	for seed := *firstHistory; seed < *firstHistory+*histories && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t, seed)
			defer func() { h.stop() }()
			for range 60 {
				h.step()
			}
			fmt.Fprintln(&traces, strings.Join(h.trace, "; "))
		})
	}
	if *historyTrace != "" {
		if err := os.WriteFile(*historyTrace, []byte(traces.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// history applies random events to a cache and its servers, and knows which responses are right.
type history struct {
	*testing.T
	seed   int
	random *rand.Rand
	trace  []string
	began  time.Time

	servers *modelServers
	config  Config
	cache   *Cache
	stop    func()

	running  map[string]bool // the applications that are up
	versions []serverState   // the earlier states since the last restore, recovery or wipe
	backup   *serverState
	counter  uint64 // for indexes after restores, and cluster IDs

	// disturbed is the time of the last event that the cache needs time to learn of.
	disturbed time.Time
	// known holds the instances that the cache may have seen as available.
	known map[string]bool
	// doubtful holds the instances in known that the servers may have lost, each with the latest
	// time until which the cache may keep serving it. A zero time stands for a loss that the cache
	// may not have noticed yet.
	doubtful map[string]time.Time
	// relisted holds the instances that the servers have listed again since the cache last caught
	// up with them. After another loss of data, the cache may keep serving those with a new
	// deadline.
	relisted map[string]bool
	// promised holds the instances that the cache must keep serving, each with the earliest time at
	// which it may stop, or zero.
	promised map[string]time.Time
	// lostAt is when the servers first lost data since the cache last caught up with them, and
	// replacedAt is when they last did.
	lostAt, replacedAt time.Time
	// mayHaveLostToken is set if the cache cannot tell whether a denial is a revocation, and mayHaveLostAccess if it
	// cannot tell whether the token has lost a permission.
	mayHaveLostToken, mayHaveLostAccess bool
	// inStep is set if the cache has caught up with the servers since their last restore, recovery
	// or replacement.
	inStep bool
	// undone is set while the token is missing because of a restore into the running cluster.
	undone bool
}

func newHistory(t *testing.T, seed int) *history {
	h := &history{
		T: t, seed: seed, random: rand.New(rand.NewPCG(uint64(seed), 1)), began: time.Now(), counter: 1000,
		running: map[string]bool{}, known: map[string]bool{}, relisted: map[string]bool{}, doubtful: map[string]time.Time{}, promised: map[string]time.Time{},
		servers: &modelServers{changed: make(chan struct{})},
		config: Config{
			Dir: t.TempDir(), Datacenter: "dc1", MaxAge: 72 * time.Hour, ACLs: true, Logger: slog.New(slog.DiscardHandler),
			Tokens: steadyAgent{}, Members: steadyAgent{}, Caches: cachetest.Pool(),
		},
	}
	h.servers.state = serverState{generation: mvcc.Generation{Known: true, Cluster: 1}, born: time.Now(), index: 100, aclIndex: 100, token: readsAll}
	h.servers.old = seed%4 == 3
	for i, kind := range h.random.Perm(int(queryKinds)) {
		h.servers.latency[kind] = time.Duration(3+4*i)*time.Millisecond + time.Microsecond
	}
	for _, node := range modelNodes {
		h.setRunning(node, true)
	}
	h.start()
	return h
}

func (h *history) start() {
	ctx, cancel := context.WithCancel(h.Context())
	h.cache = New(ctx, h.servers, Servers{}, new(Counts), h.config)
	h.stop = func() { cancel(); synctest.Wait() }
}

func (h *history) note(format string, args ...any) {
	h.trace = append(h.trace, fmt.Sprintf("%v ", time.Since(h.began).Round(time.Second))+fmt.Sprintf(format, args...))
}

func (h *history) require(holds bool, format string, args ...any) {
	h.Helper()
	if !holds {
		h.Fatalf("%s; repeat with -first-history=%d -histories=1\n%s", fmt.Sprintf(format, args...), h.seed, strings.Join(h.trace, "\n"))
	}
}

func pick[T any](h *history, from ...T) T { return from[h.random.IntN(len(from))] }

func (h *history) step() {
	switch n := h.random.IntN(100); {
	case n < 16:
		h.read("dns", staleRead, h.cache.Read)
	case n < 26:
		h.read("stale", staleRead, h.readThrough)
	case n < 29:
		h.read("default", defaultRead, h.readThrough)
	case n < 31:
		h.resolveToken()
	case n < 42:
		h.settle()
	case n < 48:
		h.sleep(pick(h, 3*time.Second, 35*time.Second, 100*time.Second, 11*time.Minute, 25*time.Minute))
	case n < 54:
		h.restart(h.random.IntN(4) == 0)
	case n < 59:
		kind, delay := pick(h, serviceQuery, grantsQuery, confirmationQuery), pick(h, 300*time.Millisecond, maxDelay)
		h.note("delay query %d by %v", kind, delay)
		h.servers.change(func() { h.servers.delay[kind] = delay })
	case !h.healthy():
		h.setOutage(false, false)
	case n < 62:
		h.setOutage(true, false)
	case n < 64:
		h.setOutage(false, true)
	default:
		h.changeState()
	}
	time.Sleep(pick(h, time.Millisecond, 50*time.Millisecond) + 100*time.Microsecond)
	synctest.Wait()
}

// changeState applies a random change to healthy servers.
func (h *history) changeState() {
	switch n := h.random.IntN(36); {
	case n < 9:
		node := pick(h, modelNodes...)
		h.setRunning(node, !h.running[node])
	case n < 13:
		node := pick(h, "a", "b")
		h.setRunning(node, h.running[node]) // its agent syncs
	case n < 19:
		h.setToken(pick(h, noToken, readsNothing, readsAll, readsAll, readsAll))
	case n < 22:
		h.note("backup")
		h.backup = new(h.servers.state)
	case n < 26:
		h.wipe(pick(h, noToken, readsAll))
	case n < 29:
		h.recoverFrom(h.servers.state)
	case n < 31 && len(h.versions) > 0:
		h.recoverFrom(pick(h, h.versions...))
	case n < 34 && h.backup != nil:
		h.restore(*h.backup)
	case n >= 34:
		h.move()
	}
}

func (h *history) healthy() bool { return !h.servers.down && !h.servers.hung }

func (h *history) setOutage(down, hung bool) {
	h.note("down=%t hung=%t", down, hung)
	h.servers.change(func() { h.servers.down, h.servers.hung = down, hung })
	h.disturbed = time.Now()
}

func (h *history) sleep(d time.Duration) {
	h.note("sleep %v", d)
	time.Sleep(d)
}

// restart restarts the agent. The state can change while it is off.
func (h *history) restart(crash bool) {
	h.note("stop, crash=%t", crash)
	if crash { // the file can be a minute old
		time.Sleep(saveInterval + catchUp)
	} else {
		h.cache.Close()
	}
	h.stop()
	for i := h.random.IntN(3); i > 0 && h.healthy(); i-- {
		h.changeState()
		h.sleep(2 * catchUp)
	}
	h.note("start")
	h.start()
}

// publish replaces the state of the servers.
func (h *history) publish(next serverState) {
	h.servers.change(func() { h.servers.state = next })
	h.disturbed = time.Now()
	for _, node := range next.available() {
		h.known[node], h.relisted[node] = true, true
	}
	h.limitPromises()
}

// write commits a change.
func (h *history) write(change func(*serverState)) {
	next := h.servers.state
	h.versions = append(h.versions, next)
	next.index++
	change(&next)
	h.publish(next)
}

func with(m map[string]bool, key string, value bool) map[string]bool {
	next := map[string]bool{}
	maps.Copy(next, m)
	next[key] = value
	return next
}

// setRunning starts or stops an application, and registers that.
func (h *history) setRunning(node string, up bool) {
	h.note("%s running=%t", node, up)
	if h.running[node] = up; !up {
		delete(h.promised, node)
	}
	deregister := !up && h.random.IntN(2) == 0
	h.write(func(s *serverState) {
		s.web, s.webIndex, s.confirmed = with(s.web, node, up), s.index, with(s.confirmed, node, node != external || !deregister)
		if deregister {
			delete(s.web, node)
		}
	})
}

func (h *history) setToken(to access) {
	h.note("token=%d", to)
	if h.undone = false; to != readsAll {
		clear(h.promised)
	}
	h.write(func(s *serverState) { s.token, s.aclIndex = to, s.index })
}

func (h *history) nextNumber() uint64 {
	h.counter += 1000
	return h.counter
}

// wipe replaces the servers with a new cluster.
func (h *history) wipe(token access) {
	h.note("wipe, token=%d", token)
	h.replace(serverState{generation: mvcc.Generation{Known: true, Cluster: h.nextNumber()}, born: time.Now(), index: 10, aclIndex: 10, token: token}, false, false)
}

// recoverFrom recovers the cluster from a server that has a version of the state.
func (h *history) recoverFrom(survivor serverState) {
	h.note("recover from index %d of %d", survivor.index, h.servers.state.index)
	next := survivor.continuing(survivor, h.nextNumber())
	next.generation.Recovery, next.confirmed = next.began, nil
	h.replace(next, survivor.webIndex == h.servers.state.webIndex, survivor.aclIndex == h.servers.state.aclIndex)
}

// move connects the agent to another cluster, which was already running while the agent's own
// cluster ran.
func (h *history) move() {
	h.note("move")
	clear(h.promised)
	h.replace(serverState{
		generation: mvcc.Generation{Known: true, Cluster: h.nextNumber()}, born: h.began.Add(-time.Hour), index: 50, webIndex: 50, aclIndex: 50,
		web: map[string]bool{"d": true}, token: pick(h, noToken, readsAll),
	}, true, true)
}

// restore restores a snapshot. Registrations that the servers have confirmed are kept.
func (h *history) restore(backup serverState) {
	h.note("restore index %d, token=%d", backup.index, backup.token)
	before := h.servers.state
	next := before.continuing(backup, h.nextNumber())
	next.token, next.aclIndex = backup.token, backup.aclIndex
	if before.began > 0 && (backup.generation.Cluster != before.generation.Cluster || backup.index < before.began) {
		next.lineage.First, next.lineage.Last = 0, 0 // the kept registrations can be older than the snapshot's
	}
	for node, passing := range backup.web {
		if _, listed := next.web[node]; !listed && !next.confirmed[node] && backup.generation != next.generation {
			next.web = with(next.web, node, passing)
		}
	}
	if next.token == readsNothing || next.token == noToken && h.servers.old {
		clear(h.promised)
	}
	if h.undone = h.inStep && next.token == noToken; next.token == noToken {
		h.noteLoss()
	}
	hasToken := h.inStep && backup.generation == before.generation && backup.began == before.began && backup.aclIndex == before.aclIndex
	h.mayHaveLostToken = h.mayHaveLostToken || !h.servers.old && !hasToken
	if !h.inStep {
		h.doubtAll() // this has replaced a lineage that the cache may not have seen
		h.mayHaveLostAccess = true
	}
	h.versions, h.inStep = nil, false
	h.publish(next)
}

// replace publishes a state of a new generation. hasService and hasACLs report whether that state
// still has all writes to the service and to the ACLs.
func (h *history) replace(next serverState, hasService, hasACLs bool) {
	known := h.inStep && !h.servers.old
	if !known || !hasService {
		h.doubtAll()
	}
	if !known || !hasACLs {
		h.mayHaveLostToken, h.mayHaveLostAccess = true, true
	}
	if next.token == readsNothing {
		clear(h.promised)
	}
	h.noteLoss()
	h.versions, h.replacedAt, h.inStep, h.undone = nil, time.Now(), false, false
	h.publish(next)
}

func (h *history) noteLoss() {
	if h.lostAt.IsZero() {
		h.lostAt = time.Now()
	}
}

// doubtAll allows the cache to keep serving every instance that it knows, because the servers may
// have lost them. The deadline of an instance that is already held is not extended.
func (h *history) doubtAll() {
	for node := range h.known {
		if _, held := h.doubtful[node]; !held || h.relisted[node] {
			h.doubtful[node] = time.Time{}
		}
	}
}

// limitPromises updates the model for the time limits after which the cache may stop serving
// instances that the servers have lost.
func (h *history) limitPromises() {
	state := h.servers.state
	for node, ends := range h.promised {
		limit := h.lostAt.Add(holdLimit)
		if len(state.available()) > 0 && state.token != noToken && time.Until(limit) > settleTime {
			limit = time.Now().Add(settleTime)
		}
		if !h.lostAt.IsZero() && (ends.IsZero() || limit.Before(ends)) {
			h.promised[node] = limit
		}
	}
}

// quiet reports whether the servers are healthy, and have been undisturbed for long enough that the
// cache must be up to date.
func (h *history) quiet(since time.Time) bool {
	h.servers.mu.Lock()
	defer h.servers.mu.Unlock()
	return h.healthy() && since.Sub(h.disturbed) >= catchUp && since.Sub(h.servers.delayedUntil) >= catchUp
}

// settle gives the cache time to catch up with the servers, and then reduces the set of instances
// that it is still allowed to hold.
func (h *history) settle() {
	h.read("dns", staleRead, h.cache.Read)
	began := time.Now()
	if time.Sleep(catchUp); !h.quiet(time.Now()) || !h.quiet(began.Add(catchUp)) {
		return
	}
	state := h.servers.state
	maps.DeleteFunc(h.doubtful, func(node string, _ time.Time) bool {
		return state.token == readsAll && (state.confirmed[node] || state.web[node])
	})
	for node, ends := range h.doubtful {
		if ends.IsZero() {
			h.doubtful[node] = time.Now().Add(holdLimit + catchUp)
		}
	}
	served, quiet := h.read("settled dns", staleRead, h.cache.Read)
	if !quiet {
		return
	}
	if state.token == noToken {
		h.require(!slices.ContainsFunc(served, func(node string) bool { return state.confirmed[node] && !state.web[node] }),
			"a lost token gets an instance that is confirmed down")
		return
	}
	clear(h.known)
	clear(h.relisted)
	for _, node := range served {
		if h.known[node], h.relisted[node] = true, state.web[node]; state.web[node] && h.running[node] && state.token == readsAll {
			h.promised[node] = time.Time{}
		}
	}
	maps.DeleteFunc(h.doubtful, func(node string, _ time.Time) bool { return !h.known[node] })
	if len(h.doubtful) == 0 {
		h.lostAt = time.Time{}
	}
	h.inStep = true
	h.mayHaveLostToken, h.mayHaveLostAccess = false, h.mayHaveLostAccess && state.token != readsAll
}

// resolveToken reads the token's permissions, as the agent does before it accepts a registration.
func (h *history) resolveToken() {
	ctx, cancel := context.WithTimeout(h.Context(), 4*maxDelay+time.Millisecond)
	defer cancel()
	began := time.Now()
	_, _, err := h.cache.Read(ctx, staleRead, new(acl.GrantsQuery))
	h.note("permissions: %v", err)
	switch token := h.servers.state.token; {
	case !h.quiet(began):
	case token != noToken:
		h.require(err == nil, "a valid token is rejected")
	case h.undone, !h.mayHaveLostToken:
		h.require(mvcc.CodeOf(err) == mvcc.Denied, "a token that was deleted or undone keeps its permissions")
	}
}

func (h *history) readThrough(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return h.cache.ReadThrough(ctx, h.servers, o, q)
}

// read checks one read. It returns the available instances, and whether the cache had to be up to date.
func (h *history) read(name string, o mvcc.ReadOptions, read func(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error)) (served []string, quiet bool) {
	ctx, cancel := context.WithTimeout(context.WithValue(h.Context(), callerKey{}, true), 4*maxDelay+time.Millisecond)
	defer cancel()
	began, state := time.Now(), h.servers.state
	value, meta, err := read(ctx, o, web)
	h.note("%s: %s", name, describe(value, meta, err))
	entries, _ := value.([]health.Entry)
	for _, e := range entries {
		if _, available := e.Weight(false); available && err == nil {
			served = append(served, e.Node.Name)
		}
	}
	for node, ends := range h.promised {
		if (o.Mode == mvcc.Stale || err == nil) && (ends.IsZero() || time.Until(ends) > 0) {
			h.require(slices.Contains(served, node), "the available instance on %s was dropped", node)
		}
	}
	if !h.quiet(began) {
		return served, false
	}
	switch {
	case state.token == noToken && !h.mayHaveLostToken:
		h.require(mvcc.CodeOf(err) == mvcc.Denied, "a deleted token is not denied")
	case state.token == readsNothing && !h.mayHaveLostAccess:
		h.require(len(served) == 0, "a token gets instances that it may no longer read")
	case state.token == readsAll && err == nil:
		for _, node := range state.available() {
			h.require(slices.Contains(served, node), "the listed instance on %s is missing", node)
		}
	case state.token == readsAll:
		mayBeIncomplete := len(h.doubtful) > 0 && o.Mode != mvcc.Stale || len(state.available()) == 0 && !h.replacedAt.IsZero()
		h.require(mvcc.CodeOf(err) == mvcc.Incomplete && mayBeIncomplete, "a read from healthy servers fails")
	}
	for _, node := range served {
		ends, doubtful := h.doubtful[node]
		mayBeHeld := doubtful && o.Mode == mvcc.Stale && (ends.IsZero() || time.Until(ends) > 0)
		h.require(state.web[node] || mayBeHeld || state.token == noToken && h.known[node], "the removed instance on %s is served", node)
	}
	return served, true
}
