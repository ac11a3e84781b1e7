package local

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// fakeCatalog is an in-memory catalog for one node. It records each write in diary.
type fakeCatalog struct {
	mu       sync.Mutex
	node     *catalog.Node
	services map[string]*catalog.Service
	checks   map[string]*health.Check
	diary    []string
	reads    []time.Time
	fault    func(c *health.Register) error // returns the error for a registration; may be nil
	down     error                          // if set, every call fails with this error
	hidden   bool                           // ACLs omit the checks of instances
	lineage  mvcc.Lineage
}

func newFakeCatalog() *fakeCatalog {
	return &fakeCatalog{services: map[string]*catalog.Service{}, checks: map[string]*health.Check{}}
}

func (f *fakeCatalog) NodeServices(_ context.Context, _ mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads = append(f.reads, time.Now())
	if f.down != nil || f.node == nil {
		return nil, mvcc.Meta{}, f.down
	}
	detail := &catalog.NodeDetail{Node: f.node}
	for _, id := range slices.Sorted(maps.Keys(f.services)) {
		detail.Services = append(detail.Services, f.services[id])
	}
	return detail, mvcc.Meta{Lineage: f.lineage}, nil
}

func (f *fakeCatalog) NodeChecks(context.Context, mvcc.ReadOptions, *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []*health.Check
	for _, id := range slices.Sorted(maps.Keys(f.checks)) {
		if !f.hidden || f.checks[id].ServiceID == "" {
			out = append(out, f.checks[id])
		}
	}
	return out, mvcc.Meta{Filtered: len(out) < len(f.checks)}, f.down
}

func (f *fakeCatalog) Register(_ context.Context, _ mvcc.WriteOptions, c *health.Register) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down != nil {
		return f.down
	}
	if err := c.Normalize(); err != nil {
		return err
	}
	if f.fault != nil {
		if err := f.fault(c); err != nil {
			return err
		}
	}
	var wrote []string
	if !c.SkipNodeUpdate || f.node == nil {
		f.node = &c.Node
		wrote = append(wrote, "node")
	}
	if c.Service != nil {
		s := *c.Service
		s.Node = f.node.Name
		f.services[s.ID] = &s
		wrote = append(wrote, s.ID)
	}
	for _, check := range c.Checks {
		check.ServiceName, check.ServiceTags = "", []string{}
		if check.ServiceID != "" {
			s := f.services[check.ServiceID]
			if s == nil {
				return &mvcc.Error{Code: mvcc.Invalid, Text: "Unknown service ID " + check.ServiceID}
			}
			check.ServiceName, check.ServiceTags = s.Name, s.Tags
		}
		f.checks[check.ID] = &check
		wrote = append(wrote, fmt.Sprintf("%s=%s", check.ID, check.Status))
	}
	f.diary = append(f.diary, "+"+strings.Join(wrote, ","))
	return nil
}

func (f *fakeCatalog) Deregister(_ context.Context, _ mvcc.WriteOptions, d *catalog.Deregister) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down != nil {
		return f.down
	}
	f.diary = append(f.diary, "-"+d.ServiceID+d.CheckID)
	delete(f.services, d.ServiceID)
	delete(f.checks, d.CheckID)
	if d.ServiceID != "" {
		maps.DeleteFunc(f.checks, func(_ string, c *health.Check) bool { return c.ServiceID == d.ServiceID })
	}
	return nil
}

// wrote returns the writes since its last call, separated by spaces.
func (f *fakeCatalog) wrote() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := strings.Join(f.diary, " ")
	f.diary = nil
	return out
}

// output returns the output of a check in the catalog.
func (f *fakeCatalog) output(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.checks[id]; c != nil {
		return c.Output
	}
	return "no such check"
}

// service returns an instance as it is stored in the catalog.
func (f *fakeCatalog) service(id string) catalog.Service {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.services[id]; s != nil {
		return *s
	}
	return catalog.Service{}
}

// rows returns the numbers of instances and checks in the catalog.
func (f *fakeCatalog) rows() (services, checks int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.services), len(f.checks)
}

func (f *fakeCatalog) setFault(fault func(*health.Register) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

func (f *fakeCatalog) setDown(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = err
}

func (*fakeCatalog) RecordSync(context.Context, mvcc.WriteOptions, string, mvcc.Meta) error {
	return nil
}

var testNode = catalog.Node{ID: "11111111-2222-3333-4444-555555555555", Name: "one", Address: "10.0.0.1"}

// authorizer holds the write options for tests in which the caller's identity does not matter.
var authorizer mvcc.WriteOptions

// open returns a loaded registry with the given settings.
func open(t testing.TB, cfg Config) *Registry {
	t.Helper()
	cfg.Node = testNode
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	r, err := newRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Load(nil, nil); err != nil {
		t.Fatal(err)
	}
	return r
}

// running runs r until the returned function is called.
func running(r *Registry, cat Catalog) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { r.Run(ctx, cat); close(done) }()
	return func() { cancel(); <-done }
}

func web(id string, checks ...check.Definition) check.Registration {
	return check.Registration{Service: catalog.Service{ID: id, Name: "web", Port: 80}, Checks: checks}
}

func ttl(id string) check.Definition {
	return check.Definition{ID: id, Name: id, TTL: time.Hour}
}

// add registers an instance, and fails the test on an error.
func add(t testing.TB, r *Registry, reg check.Registration) {
	t.Helper()
	if err := r.AddService(t.Context(), authorizer, reg, false); err != nil {
		t.Fatal(err)
	}
}

// states lists the checks as id=status.
func states(r *Registry) string {
	var out []string
	for _, c := range r.Checks() {
		out = append(out, fmt.Sprintf("%s=%s", c.ID, c.Status))
	}
	return strings.Join(out, " ")
}

// ids returns the IDs of the registered instances, separated by spaces.
func ids(r *Registry) string {
	var out []string
	for _, s := range r.Services() {
		out = append(out, s.ID)
	}
	return strings.Join(out, " ")
}

func expect(t testing.TB, about, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %q, want %q", about, got, want)
	}
}

// newRegistry is like New, but uses a fake for each part of the agent that cfg lacks.
func newRegistry(cfg Config) (*Registry, error) {
	var fake localtest.Agent
	cfg.Pool, cfg.Cluster = cmp.Or[Pool](cfg.Pool, fake), cmp.Or[Cluster](cfg.Cluster, fake)
	cfg.Memory, cfg.Metrics = cmp.Or[Memory](cfg.Memory, fake), cmp.Or[Metrics](cfg.Metrics, fake)
	cfg.Ports, cfg.Prober = cmp.Or[check.PortWatcher](cfg.Ports, fake), fake
	return New(cfg)
}

// dialFunc is a [check.Network].
type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func (f dialFunc) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return f(ctx, network, address)
}

type fixedLimit memory.Limit

func (l fixedLimit) Limit() memory.Limit { return memory.Limit(l) }

// Each of these types replaces one method of the fake agent.
type (
	clusterIn struct {
		localtest.Agent
		id *atomic.Value
	}
	onSync struct {
		localtest.Agent
		do func()
	}
	onRun struct {
		localtest.Agent
		do func(string, health.Status, time.Duration)
	}
	onStatusChange struct {
		localtest.Agent
		do func(*health.Check, health.Status)
	}
	onBlocked struct {
		localtest.Agent
		do func(what, change string)
	}
)

func (c clusterIn) Text() string                                          { return c.id.Load().(string) }
func (o onSync) AnnounceSync()                                            { o.do() }
func (o onRun) CheckRan(kind string, s health.Status, took time.Duration) { o.do(kind, s, took) }
func (o onStatusChange) CheckStatusChanged(now *health.Check, before health.Status) {
	o.do(now, before)
}
func (o onBlocked) Blocked(what, change string) { o.do(what, change) }
