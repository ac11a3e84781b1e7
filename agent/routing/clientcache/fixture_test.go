package clientcache

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

// secret is the client's token in these tests, and ownToken is the agent's own. The fake servers
// never deny ownToken.
const secret, ownToken = "the-secret-token", "the-agent-token"

var (
	staleRead   = mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale}
	defaultRead = mvcc.ReadOptions{Token: secret}
	remoteRead  = mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Datacenter: "dc2"}
	// volatile is a prepared query that can fail over, so its result can change without a new
	// index.
	volatile   = &prepared.Execute{Name: "web", Failover: true}
	web        = &health.ServiceQuery{Service: "web"}
	errDown    = &mvcc.Error{Code: mvcc.NoLeader, Text: "down"}
	errNoToken = &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
)

// cacheFixture is a discovery cache with ACLs, and its servers.
type cacheFixture struct {
	t       *testing.T
	cache   *Cache
	config  Config
	servers Servers
	stop    func()
	counts  Counts
	log     strings.Builder

	mu      sync.Mutex
	changed chan struct{}
	reads   int // number of service reads
	meta    mvcc.Meta
	// instances lists the nodes that run each service whose name starts with "web". A trailing "!" means critical,
	// and ":old" another port.
	instances     string
	confirmations map[string]health.Confirmation // by node
	gone          []string
	granted       acl.Granted
	err           error
	hung          bool
	// respond, if it is set, can change or delay each response. requests records the reads.
	respond  func(o mvcc.ReadOptions, q any, r *outcome)
	requests []request
	// grantsDelay delays each read of permissions.
	grantsDelay time.Duration
}

type request struct {
	mvcc.ReadOptions
	q any
}

func withCache(t *testing.T, test func(*cacheFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &cacheFixture{
			t: t, changed: make(chan struct{}), instances: "a b", granted: acl.Granted{Accessor: "x", Open: true}, confirmations: map[string]health.Confirmation{},
			meta: mvcc.Meta{Index: 100, KnownLeader: true, Generation: mvcc.Generation{Known: true, Cluster: 1}},
		}
		f.config = Config{
			Dir: t.TempDir(), Datacenter: "dc1", MaxAge: 72 * time.Hour, ACLs: true, Logger: slog.New(slog.NewTextHandler(&f.log, nil)),
			Tokens: steadyAgent{}, Members: f, Caches: cachetest.Pool(),
		}
		f.start()
		defer func() {
			f.stop()
			time.Sleep(time.Minute) // for the responses that are delayed
		}()
		test(f)
	})
}

func (f *cacheFixture) start() {
	ctx, cancel := context.WithCancel(f.t.Context())
	f.cache = New(ctx, f, f.servers, &f.counts, f.config)
	f.stop = func() { cancel(); synctest.Wait() }
}

func (f *cacheFixture) crash()   { f.stop(); f.start() }
func (f *cacheFixture) restart() { f.cache.Close(); f.crash() }

// set changes the servers, and ends all blocking queries.
func (f *cacheFixture) set(change func()) {
	synctest.Wait()
	f.apply(change)
	synctest.Wait()
}

// apply changes the servers like [cacheFixture.set], but does not wait for the cache. It is for use
// in another goroutine.
func (f *cacheFixture) apply(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.meta.Index++
	change()
	close(f.changed)
	f.changed = make(chan struct{})
}

// quietly changes the servers without a new index, and ends no blocking query.
func (f *cacheFixture) quietly(change func()) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *cacheFixture) fail(err error)        { f.set(func() { f.err = err }) }
func (f *cacheFixture) list(instances string) { f.set(func() { f.instances = instances }) }

// wipe replaces the servers with a new cluster.
func (f *cacheFixture) wipe(instances string, err error) {
	f.set(func() {
		f.meta.Generation.Cluster++
		f.meta.Index, f.instances, f.err = 10, instances, err
	})
}

func (f *cacheFixture) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	f.mu.Lock()
	f.requests = append(f.requests, request{o, q})
	f.mu.Unlock()
	var r outcome
	r.value, r.meta, r.err = f.evaluate(ctx, o, q)
	f.mu.Lock()
	respond := f.respond
	f.mu.Unlock()
	if respond != nil && ctx.Err() == nil {
		respond(o, q, &r)
	}
	return r.value, r.meta, r.err
}

func (f *cacheFixture) evaluate(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if _, ok := q.(*acl.GrantsQuery); ok && f.grantsDelay > 0 && !backoff.Sleep(ctx, f.grantsDelay) {
		return nil, mvcc.Meta{}, ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	fails := func() bool { return f.err != nil && (f.err != errNoToken || o.Token != ownToken) }
	if changed := f.changed; f.hung || !fails() && o.Index >= f.meta.Index {
		if f.hung {
			o.Wait = time.Hour
		}
		f.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(o.Wait):
		case <-ctx.Done():
		}
		f.mu.Lock()
	}
	meta := f.meta
	if meta.Mode = o.Mode; ctx.Err() != nil {
		return nil, mvcc.Meta{}, ctx.Err()
	} else if fails() {
		return nil, meta, f.err
	}
	switch q := q.(type) {
	case *acl.GrantsQuery:
		return new(f.granted), meta, nil
	case *health.HeldQuery:
		var list []health.Confirmation
		for _, target := range q.Targets {
			list = append(list, f.confirmations[target.Node])
		}
		return list, meta, nil
	case *prepared.Execute:
		return &prepared.Found{Entries: entriesOn(f.instances), Volatile: q.Failover}, meta, nil
	case *health.ServiceQuery:
		if f.reads++; !strings.HasPrefix(q.Service, "web") {
			return []health.Entry{}, meta, nil
		}
		return entriesOn(f.instances), meta, nil
	}
	return (*catalog.NodeDetail)(nil), meta, nil
}

func entriesOn(instances string) (entries []health.Entry) {
	for name := range strings.FieldsSeq(instances) {
		node, critical := strings.CutSuffix(name, "!")
		node, moved := strings.CutSuffix(node, ":old")
		e := health.Entry{Node: &catalog.Node{Name: node}, Service: &catalog.Service{ID: "web", Name: "web", Weights: catalog.Weights{Passing: 1}}}
		if moved {
			e.Service.Port++
		}
		if critical {
			e.Checks = []*health.Check{{Status: health.Critical}}
		}
		entries = append(entries, e)
	}
	return entries
}

// describe returns the nodes of the available instances, or the kind of error.
func describe(value any, meta mvcc.Meta, err error) string {
	if err != nil {
		return map[mvcc.Code]string{mvcc.Denied: "denied", mvcc.Incomplete: "incomplete"}[mvcc.CodeOf(err)] + " error"
	}
	var words []string
	for _, i := range availableIn(value) {
		words = append(words, i.target.Node)
	}
	if meta.HeldInstances > 0 {
		words = append(words, fmt.Sprintf("(%d held)", meta.HeldInstances))
	} else if meta.Cached {
		words = append(words, "(cached)")
	}
	return strings.Join(words, " ")
}

// wantThrough checks the result of a read as the HTTP API makes it. wantDNS does the same for a
// read as DNS makes it.
func (f *cacheFixture) wantThrough(o mvcc.ReadOptions, want string) {
	f.t.Helper()
	if got := strings.TrimSpace(describe(f.cache.ReadThrough(f.t.Context(), f, o, web))); got != want {
		f.t.Errorf("a %v read got %q, want %q", o.Mode, got, want)
	}
	synctest.Wait()
}

func (f *cacheFixture) wantDNS(service, want string) {
	f.t.Helper()
	if got := strings.TrimSpace(describe(f.read(staleRead, &health.ServiceQuery{Service: service}))); got != want {
		f.t.Errorf("DNS got %q for %s, want %q", got, service, want)
	}
	synctest.Wait()
}

// want checks the result of a read that accepts stale data, both as DNS and as the HTTP API make
// it.
func (f *cacheFixture) want(want string) {
	f.t.Helper()
	f.wantThrough(staleRead, want)
	f.wantDNS("web", want)
}

// takes checks the duration of a step.
func (f *cacheFixture) takes(want time.Duration, step func()) {
	f.t.Helper()
	began := time.Now()
	if step(); time.Since(began) != want {
		f.t.Errorf("took %v, want %v", time.Since(began), want)
	}
}

// wantResult checks the result of any read.
func (f *cacheFixture) wantResult(want string) func(any, mvcc.Meta, error) {
	return func(value any, meta mvcc.Meta, err error) {
		f.t.Helper()
		if got := strings.TrimSpace(describe(value, meta, err)); got != want {
			f.t.Errorf("got %q (%v), want %q", got, err, want)
		}
		synctest.Wait()
	}
}

// read reads as the DNS server does. It tries TryRead first, so every scenario also shows that a
// result of TryRead is one that Read could have returned.
func (f *cacheFixture) read(o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if value, meta, ok := f.cache.TryRead(o, q); ok {
		return value, meta, nil
	}
	return f.cache.Read(f.t.Context(), o, q)
}

func (f *cacheFixture) readThrough(from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return f.cache.ReadThrough(f.t.Context(), from, o, q)
}

// oneServer is a Reader with a fixed response. It gives one caller a different response than the
// cache's own reads get.
type oneServer struct {
	outcome
	delay time.Duration
}

func (s oneServer) Read(_ context.Context, o mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	time.Sleep(s.delay)
	s.meta.Mode = o.Mode
	return s.value, s.meta, s.err
}

// server returns a oneServer that lists the given instances, with the fixture's metadata.
func (f *cacheFixture) server(instances string) oneServer {
	synctest.Wait()
	return oneServer{answer: answer{entriesOn(instances), f.meta}}
}

// sent returns and forgets the recorded reads whose query has type Q.
func sent[Q any](f *cacheFixture) (all []request) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.requests {
		if _, ok := r.q.(Q); ok {
			all = append(all, r)
		}
	}
	f.requests = nil
	return all
}

// lastSent returns the options of the last recorded read whose query has type Q.
func lastSent[Q any](f *cacheFixture) mvcc.ReadOptions {
	f.t.Helper()
	all := sent[Q](f)
	if len(all) == 0 {
		f.t.Fatal("there was no read")
	}
	return all[len(all)-1].ReadOptions
}

func (f *cacheFixture) wantEntries(want int) {
	f.t.Helper()
	if got := heldAnswers(f.cache); got != want {
		f.t.Errorf("the cache has %d entries, want %d", got, want)
	}
}

// check reports a failure unless a condition holds.
func (f *cacheFixture) check(holds bool, format string, args ...any) {
	f.t.Helper()
	if !holds {
		f.t.Errorf(format, args...)
	}
}

// scenarios runs each function with a new fixture.
func scenarios(t *testing.T, all map[string]func(*cacheFixture)) {
	for name, test := range all {
		t.Run(name, func(t *testing.T) { withCache(t, test) })
	}
}

// idle waits until all entries are in the phase resting.
func (f *cacheFixture) idle() {
	time.Sleep(followFor + followWait + time.Second)
	synctest.Wait()
}

func (f *cacheFixture) GoneNames() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gone
}

// steadyAgent is an agent with the token ownToken, whose gossip pool has lost no member.
type steadyAgent struct{}

func (steadyAgent) DNS() string         { return ownToken }
func (steadyAgent) Agent() string       { return ownToken }
func (steadyAgent) GoneNames() []string { return nil }

// scaledBy multiplies each interval.
type scaledBy time.Duration

func (s scaledBy) Scale(d time.Duration) time.Duration { return time.Duration(s) * d }
