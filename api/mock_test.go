package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

type mockKeys struct {
	key   func(context.Context, mvcc.ReadOptions, *kv.Get) (*kv.Entry, mvcc.Meta, error)
	list  func(context.Context, mvcc.ReadOptions, *kv.List) ([]*kv.Entry, mvcc.Meta, error)
	keys  func(context.Context, mvcc.ReadOptions, *kv.Keys) ([]string, mvcc.Meta, error)
	apply func(mvcc.WriteOptions, any) (bool, error)
}

type mockCatalog struct {
	nodes        func(context.Context, mvcc.ReadOptions, *catalog.Nodes) ([]*catalog.Node, mvcc.Meta, error)
	nodeServices func(context.Context, mvcc.ReadOptions, *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error)
	instances    func(context.Context, mvcc.ReadOptions, *catalog.Instances) ([]*catalog.Instance, mvcc.Meta, error)
	services     func(context.Context, mvcc.ReadOptions, *catalog.Services) (catalog.ServiceTags, mvcc.Meta, error)
	register     func(context.Context, string, *health.Register) error
	deregister   func(context.Context, string, *catalog.Deregister) error
}

type mockHealth struct {
	service func(context.Context, mvcc.ReadOptions, *health.ServiceQuery) ([]health.Entry, mvcc.Meta, error)
	node    func(context.Context, mvcc.ReadOptions, *health.NodeChecks) ([]*health.Check, mvcc.Meta, error)
	checks  func(context.Context, mvcc.ReadOptions, *health.ServiceChecks) ([]*health.Check, mvcc.Meta, error)
	state   func(context.Context, mvcc.ReadOptions, *health.StateChecks) ([]*health.Check, mvcc.Meta, error)
}

type mockTxn struct {
	transact func(context.Context, mvcc.ReadOptions, *health.Transaction) (*health.Outcome, mvcc.Meta, error)
}

type mockStatus struct {
	leader func(string) (string, error)
	peers  func(string) ([]string, error)
}

func (m *mockStatus) Leader(_ context.Context, dc string) (string, error)  { return m.leader(dc) }
func (m *mockStatus) Peers(_ context.Context, dc string) ([]string, error) { return m.peers(dc) }
func (m *mockStatus) Datacenters(context.Context) ([]string, error)        { return []string{"dc1"}, nil }

type mockLocal struct {
	services      func() []*catalog.Service
	changed       func() <-chan struct{}
	checks        func() []*health.Check
	addService    func(check.Registration, bool) error
	removeService func(string) error
	addCheck      func(check.Definition) error
	removeCheck   func(string) error
	updateTTL     func(string, health.Status, string) error
	maintenance   func(id string, on bool, reason string) error
	by            mvcc.WriteOptions // the options of the last write
}

func (m *mockLocal) Services() []*catalog.Service { return m.services() }
func (m *mockLocal) WatchService(id string) (*catalog.Service, <-chan struct{}) {
	var changed <-chan struct{}
	if m.changed != nil {
		changed = m.changed()
	}
	for _, s := range m.services() {
		if s.ID == id {
			return s, changed
		}
	}
	return nil, nil
}
func (m *mockLocal) Instances(id, name string) (found []health.Entry) {
	owned := map[string][]*health.Check{}
	for _, c := range m.Checks() {
		owned[c.ServiceID] = append(owned[c.ServiceID], c)
	}
	for _, s := range m.Services() {
		if s.ID == id || (id == "" && s.Name == name) {
			found = append(found, health.Entry{Service: s, Checks: slices.Concat(owned[""], owned[s.ID])})
		}
	}
	return found
}
func (m *mockLocal) AwaitChecks(context.Context, string, string) {}
func (m *mockLocal) RemoveAbandoned(context.Context, mvcc.WriteOptions, *catalog.Service, func(string) error) {
}
func (m *mockLocal) Checks() []*health.Check { return m.checks() }
func (m *mockLocal) Check(id string) *health.Check {
	for _, c := range m.checks() {
		if c.ID == id {
			return c
		}
	}
	return nil
}
func (m *mockLocal) AddService(_ context.Context, o mvcc.WriteOptions, r check.Registration, replace bool) error {
	m.by = o
	return m.addService(r, replace)
}
func (m *mockLocal) RemoveService(_ context.Context, o mvcc.WriteOptions, id string) error {
	m.by = o
	return m.removeService(id)
}
func (m *mockLocal) AddCheck(_ context.Context, o mvcc.WriteOptions, d check.Definition) error {
	m.by = o
	return m.addCheck(d)
}
func (m *mockLocal) RemoveCheck(_ context.Context, o mvcc.WriteOptions, id string) error {
	m.by = o
	return m.removeCheck(id)
}
func (m *mockLocal) UpdateTTL(_ context.Context, o mvcc.WriteOptions, id string, s health.Status, out string) error {
	m.by = o
	return m.updateTTL(id, s, out)
}

func (m *mockLocal) SetNodeMaintenance(_ context.Context, o mvcc.WriteOptions, on bool, reason string) error {
	m.by = o
	return m.maintenance("", on, reason)
}
func (m *mockLocal) SetServiceMaintenance(_ context.Context, o mvcc.WriteOptions, id string, on bool, reason string) error {
	m.by = o
	return m.maintenance(id, on, reason)
}

type mockAgent struct {
	self       func() apitype.Self
	members    func() []apitype.Member
	membersWAN func() []apitype.Member
	host       func() apitype.Host
	join       func(address string, wan bool) error
	forceLeave func(node string, wan, prune bool) error
	leave      func()
	reload     func() (ReloadReport, error)
}

func (m *mockAgent) Self() apitype.Self           { return m.self() }
func (m *mockAgent) Members() []apitype.Member    { return m.members() }
func (m *mockAgent) MembersWAN() []apitype.Member { return m.membersWAN() }
func (m *mockAgent) Host() apitype.Host           { return m.host() }
func (m *mockAgent) Join(_ context.Context, address string, wan bool) error {
	return m.join(address, wan)
}
func (m *mockAgent) ForceLeave(_ context.Context, node string, wan, prune bool) error {
	return m.forceLeave(node, wan, prune)
}
func (m *mockAgent) Leave() error { m.leave(); return nil }
func (m *mockAgent) Reload(context.Context) (ReloadReport, error) {
	return m.reload()
}

type mockTelemetry struct {
	request func(method, path string)
	failed  func(status int)
	metrics func() apitype.Metrics
	text    func() ([]byte, bool)
	follow  func(context.Context, func(apitype.Metrics) error)
	monitor func(context.Context, slog.Level, bool) (<-chan []byte, error)
}

func (m *mockTelemetry) Answered(time.Duration) {}

func (m *mockTelemetry) Requests(path string) func(string, time.Duration, bool) {
	return func(method string, _ time.Duration, _ bool) { m.request(method, path) }
}
func (m *mockTelemetry) RequestFailed(status int) { m.failed(status) }
func (m *mockTelemetry) MetricsHistory() apitype.MetricsHistory {
	return apitype.MetricsHistory{Seconds: 10, Moments: []apitype.MetricsMoment{{Requests: 1.5}}}
}
func (m *mockTelemetry) Metrics() apitype.Metrics   { return m.metrics() }
func (m *mockTelemetry) Prometheus() ([]byte, bool) { return m.text() }
func (m *mockTelemetry) WatchMetrics(ctx context.Context, give func(apitype.Metrics) error) {
	m.follow(ctx, give)
}
func (m *mockTelemetry) Monitor(ctx context.Context, level slog.Level, asJSON bool) (<-chan []byte, error) {
	return m.monitor(ctx, level, asJSON)
}

func (*mockTelemetry) Update(map[string]float64)                     {}
func (*mockTelemetry) InstanceSeries([]health.InstanceCounts) []byte { return nil }
func (*mockTelemetry) ServiceSeries(string, []string) []byte         { return nil }

// here is the metadata of a result from the leader.
var here = mvcc.Meta{Index: 7, KnownLeader: true}

// mocks holds mock dependencies for a Handler. By default, all reads find nothing and all writes
// succeed. Tests replace single functions to change that.
type mocks struct {
	keys      mockKeys
	catalog   mockCatalog
	health    mockHealth
	txn       mockTxn
	status    mockStatus
	local     mockLocal
	agent     mockAgent
	measure   mockTelemetry
	operator  mockOperator
	snapshots mockSnapshots
	keyring   apitype.Keyring
	events    *mockEvents
	config    Config
}

func newMocks() *mocks {
	noChecks := []*health.Check(nil)
	return &mocks{
		keys: mockKeys{
			key: func(context.Context, mvcc.ReadOptions, *kv.Get) (*kv.Entry, mvcc.Meta, error) { return nil, here, nil },
			list: func(context.Context, mvcc.ReadOptions, *kv.List) ([]*kv.Entry, mvcc.Meta, error) {
				return nil, here, nil
			},
			keys:  func(context.Context, mvcc.ReadOptions, *kv.Keys) ([]string, mvcc.Meta, error) { return nil, here, nil },
			apply: func(mvcc.WriteOptions, any) (bool, error) { return true, nil },
		},
		catalog: mockCatalog{
			nodes: func(context.Context, mvcc.ReadOptions, *catalog.Nodes) ([]*catalog.Node, mvcc.Meta, error) {
				return nil, here, nil
			},
			nodeServices: func(context.Context, mvcc.ReadOptions, *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
				return nil, here, nil
			},
			instances: func(context.Context, mvcc.ReadOptions, *catalog.Instances) ([]*catalog.Instance, mvcc.Meta, error) {
				return nil, here, nil
			},
			services: func(context.Context, mvcc.ReadOptions, *catalog.Services) (catalog.ServiceTags, mvcc.Meta, error) {
				return nil, here, nil
			},
			register:   func(context.Context, string, *health.Register) error { return nil },
			deregister: func(context.Context, string, *catalog.Deregister) error { return nil },
		},
		health: mockHealth{
			service: func(context.Context, mvcc.ReadOptions, *health.ServiceQuery) ([]health.Entry, mvcc.Meta, error) {
				return nil, here, nil
			},
			node: func(context.Context, mvcc.ReadOptions, *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
				return noChecks, here, nil
			},
			checks: func(context.Context, mvcc.ReadOptions, *health.ServiceChecks) ([]*health.Check, mvcc.Meta, error) {
				return noChecks, here, nil
			},
			state: func(context.Context, mvcc.ReadOptions, *health.StateChecks) ([]*health.Check, mvcc.Meta, error) {
				return noChecks, here, nil
			},
		},
		txn: mockTxn{
			transact: func(context.Context, mvcc.ReadOptions, *health.Transaction) (*health.Outcome, mvcc.Meta, error) {
				return &health.Outcome{}, here, nil
			},
		},
		status: mockStatus{
			leader: func(dc string) (string, error) { return "127.0.0.1:8300", mvcc.CheckDatacenter(dc, "dc1") },
			peers:  func(string) ([]string, error) { return nil, nil },
		},
		local: mockLocal{
			services:      func() []*catalog.Service { return nil },
			checks:        func() []*health.Check { return nil },
			addService:    func(check.Registration, bool) error { return nil },
			removeService: func(string) error { return nil },
			addCheck:      func(check.Definition) error { return nil },
			removeCheck:   func(string) error { return nil },
			updateTTL:     func(string, health.Status, string) error { return nil },
			maintenance:   func(string, bool, string) error { return nil },
		},
		agent: mockAgent{
			self:       func() apitype.Self { return apitype.Self{} },
			members:    func() []apitype.Member { return nil },
			membersWAN: func() []apitype.Member { return nil },
			host:       func() apitype.Host { return apitype.Host{} },
			join:       func(string, bool) error { return nil },
			forceLeave: func(string, bool, bool) error { return nil },
			leave:      func() {},
			reload:     func() (ReloadReport, error) { return ReloadReport{}, nil },
		},
		measure: mockTelemetry{
			request: func(string, string) {},
			failed:  func(int) {},
			text:    func() ([]byte, bool) { return nil, false },
			metrics: func() apitype.Metrics { return apitype.Metrics{} },
			follow:  func(context.Context, func(apitype.Metrics) error) {},
			monitor: func(context.Context, slog.Level, bool) (<-chan []byte, error) {
				return nil, errors.New("nobody follows the log here")
			},
		},
		operator: mockOperator{
			raft:     func(mvcc.ReadOptions) (apitype.RaftConfiguration, error) { return apitype.RaftConfiguration{}, nil },
			remove:   func(string, apitype.PeerName) error { return nil },
			transfer: func(string, string) error { return nil },
			config:   func(mvcc.ReadOptions) (apitype.AutopilotConfig, error) { return DefaultAutopilot(), nil },
			set:      func(string, apitype.AutopilotConfig, *uint64) (bool, error) { return true, nil },
			health: func(mvcc.ReadOptions) (apitype.AutopilotHealth, error) {
				return apitype.AutopilotHealth{Healthy: true}, nil
			},
			state: func(mvcc.ReadOptions) (apitype.AutopilotState, error) { return apitype.AutopilotState{}, nil },
			usage: func(context.Context, mvcc.ReadOptions, bool) (map[string]apitype.Usage, mvcc.Meta, error) {
				return nil, here, nil
			},
		},
		snapshots: mockSnapshots{
			save:    func(_ mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error { begin(here); return nil },
			restore: func(string, io.Reader) error { return nil },
		},
		keyring: keyholders{{Node: "n1", Server: true}},
		events:  newMockEvents(),
		config:  Config{Datacenter: "dc1", NodeName: "n1"},
	}
}

// deps returns complete dependencies, for a client agent without ACLs and without a discovery
// cache.
func (m *mocks) deps() Deps {
	quiet := quietAgent{m}
	return Deps{
		Config: m.config, Store: m, Status: &m.status, Local: &m.local, Agent: &m.agent, Operator: &m.operator, Snapshots: &m.snapshots,
		Keyring: m.keyring, Events: m.events, Telemetry: &m.measure, Logger: slog.New(slog.DiscardHandler),
		Settings: quiet, Remote: quiet, Federation: quiet, Doctor: quiet, Why: quiet, Surveyor: quiet, Incidents: quiet, Consumers: quiet,
		Payloads: state.Results{},
		Budget:   memory.NewAgentBudget(func() memory.Limit { return memory.None }), Caches: cachetest.Pool(),
	}
}

func (m *mocks) handler(t testing.TB) *Handler {
	t.Helper()
	h, err := New(m.deps())
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// Read dispatches a query to the mock function for its type.
func (m *mocks) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	switch q := q.(type) {
	case *kv.Get:
		return found(m.keys.key(ctx, o, q))
	case *kv.List:
		return found(m.keys.list(ctx, o, q))
	case *kv.Keys:
		return found(m.keys.keys(ctx, o, q))
	case *catalog.CARootQuery:
		return (*catalog.CARoot)(nil), mvcc.Meta{}, nil
	case *catalog.Nodes:
		return found(m.catalog.nodes(ctx, o, q))
	case *catalog.NodeServices:
		return found(m.catalog.nodeServices(ctx, o, q))
	case *catalog.Instances:
		return found(m.catalog.instances(ctx, o, q))
	case *catalog.Services:
		return found(m.catalog.services(ctx, o, q))
	case *health.ServiceQuery:
		return found(m.health.service(ctx, o, q))
	case *health.NodeChecks:
		return found(m.health.node(ctx, o, q))
	case *health.ServiceChecks:
		return found(m.health.checks(ctx, o, q))
	case *health.StateChecks:
		return found(m.health.state(ctx, o, q))
	case *health.Transaction:
		return found(m.txn.transact(ctx, o, q))
	}
	return nil, mvcc.Meta{}, fmt.Errorf("no test answers a %T", q)
}

func found[R any](value R, meta mvcc.Meta, err error) (any, mvcc.Meta, error) {
	return value, meta, err
}

// Apply dispatches a command to the mock function for its type.
func (m *mocks) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error) {
	switch cmd := cmd.(type) {
	case *health.Register:
		return health.Result{OK: true}, m.catalog.register(ctx, o.Datacenter, cmd)
	case *catalog.Deregister:
		return health.Result{OK: true}, m.catalog.deregister(ctx, o.Datacenter, cmd)
	case *health.Transaction:
		outcome, _, err := m.txn.transact(ctx, mvcc.ReadOptions{Datacenter: o.Datacenter}, cmd)
		return health.Result{OK: true, Txn: outcome}, err
	}
	if o.Datacenter != "" && o.Datacenter != m.config.Datacenter {
		return health.Result{}, &mvcc.Error{Code: mvcc.NoPath, Text: "No path to datacenter"}
	}
	ok, err := m.keys.apply(o, cmd)
	return health.Result{OK: ok}, err
}

// do sends one request, written as "METHOD target", and returns the response.
func do(t testing.TB, h http.Handler, request, body string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	var reader io.Reader
	if body != "" {
		reader = strings.NewReader(body)
	}
	r := httptest.NewRequest(method, target, reader)
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// exchange is one request with its expected response.
type exchange struct {
	request string // "METHOD target"
	send    string
	status  int
	body    string
	headers []string // of the request: name, value, …
}

func run(t *testing.T, h http.Handler, exchanges []exchange) {
	t.Helper()
	for _, x := range exchanges {
		t.Run(x.request, func(t *testing.T) {
			w := do(t, h, x.request, x.send, x.headers...)
			if w.Code != x.status || w.Body.String() != x.body {
				t.Errorf("sent %q\n got %d %q\nwant %d %q", x.send, w.Code, w.Body.String(), x.status, x.body)
			}
		})
	}
}
