package telemetry

import (
	"encoding/json"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// newRegistry returns a server's registry that exports all metrics.
func newRegistry(t testing.TB, changes ...func(*Config)) *Registry {
	t.Helper()
	c := Config{
		Server: true, Datacenter: "dc1", Node: "n1", Version: "1.2.3-dev", Retention: time.Hour,
		Logger: slog.New(slog.DiscardHandler),
	}
	for _, change := range changes {
		change(&c)
	}
	r, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func noFigures() map[string]float64 { return nil }

// reference wraps the in-memory sink of go-metrics, whose JSON format clients expect.
type reference struct {
	t    *testing.T
	sink *metrics.InmemSink
	*metrics.Metrics
}

func newReference(t *testing.T) *reference {
	sink := metrics.NewInmemSink(interval, time.Minute)
	c := metrics.DefaultConfig("consul")
	c.EnableRuntimeMetrics = false
	library, err := metrics.New(c, sink)
	if err != nil {
		t.Fatal(err)
	}
	return &reference{t, sink, library}
}

func (r *reference) shown() apitype.Metrics {
	var out apitype.Metrics
	summary, err := r.sink.DisplayMetrics(nil, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	b, err := json.Marshal(summary)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		r.t.Error(err)
	}
	return out
}

// measuredOnly removes from m the series that go-metrics would not report: counters and timers
// without values, and gauges that were not set in this interval.
func measuredOnly(m, like apitype.Metrics) apitype.Metrics {
	idle := func(s apitype.Sample) bool { return s.Count == 0 || strings.Contains(s.Name, "runtime") }
	m.Counters, m.Samples = slices.DeleteFunc(slices.Clone(m.Counters), idle), slices.DeleteFunc(slices.Clone(m.Samples), idle)
	m.Gauges = slices.DeleteFunc(slices.Clone(m.Gauges), func(g apitype.Gauge) bool {
		return !slices.ContainsFunc(like.Gauges, func(o apitype.Gauge) bool { return o.Name == g.Name })
	})
	for _, list := range [][]apitype.Sample{m.Counters, m.Samples, like.Counters, like.Samples} {
		for i := range list {
			list[i].Stddev = math.Round(list[i].Stddev*1e6) / 1e6
		}
	}
	return m
}

// TestMetricsHaveTheFormOfTheLibrary records the same values in a registry and in go-metrics, and
// compares their output for each interval. Some values reach the registry through go-metrics.
func TestMetricsHaveTheFormOfTheLibrary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, want := newRegistry(t), newReference(t)
		go func() { _ = r.Run(t.Context(), noFigures) }()
		var followed atomic.Pointer[apitype.Metrics]
		go r.WatchMetrics(t.Context(), func(m apitype.Metrics) error { followed.Store(&m); return nil })
		random := rand.New(rand.NewPCG(1, 2))
		get, put := r.Requests("/v1/kv/_"), r.Requests("/v1/txn")
		for round := range 10 {
			time.Sleep(time.Until(intervalOf(time.Now()).Add(interval + time.Millisecond)))
			for range random.IntN(30) {
				ms := random.IntN(1000)
				took := time.Duration(ms) * time.Millisecond
				switch random.IntN(4) {
				case 0:
					get("GET", took, false)
					want.AddSampleWithLabels([]string{"api", "http"}, float32(ms), []metrics.Label{{Name: "method", Value: "GET"}, {Name: "path", Value: "v1_kv_"}})
					put("PUT", took, false)
					want.AddSampleWithLabels([]string{"api", "http"}, float32(ms), []metrics.Label{{Name: "method", Value: "PUT"}, {Name: "path", Value: "v1_txn"}})
				case 1:
					r.DNS("AAAA", "NOERROR", took)
					want.AddSampleWithLabels([]string{"dns", "query"}, float32(ms), []metrics.Label{{Name: "node", Value: "n1"}, {Name: "type", Value: "AAAA"}})
					want.AddSampleWithLabels([]string{"dns", "domain_query"}, float32(ms), []metrics.Label{{Name: "node", Value: "n1"}})
				case 2:
					for _, m := range []*metrics.Metrics{metrics.Default(), want.Metrics} {
						m.IncrCounter([]string{"raft", "apply"}, float32(ms))
						m.IncrCounterWithLabels([]string{"raft", "new", "thing"}, 1, []metrics.Label{{Name: "a", Value: "b"}})
					}
				default:
					for _, m := range []*metrics.Metrics{metrics.Default(), want.Metrics} {
						m.AddSample([]string{"raft", "commitTime"}, float32(ms))
						m.SetGauge([]string{"raft", "peers"}, float32(ms))
					}
				}
			}
			time.Sleep(interval)
			expected := want.shown()
			if got := measuredOnly(r.Metrics(), expected); !reflect.DeepEqual(got, expected) {
				t.Fatalf("round %d: got %+v\nwant %+v", round, got, expected)
			}
			if newest := followed.Load(); newest == nil || !reflect.DeepEqual(*newest, r.Metrics()) {
				t.Errorf("round %d: who follows was not given the newest interval", round)
			}
		}
	})
}

// TestBothFormsShowTheSame checks that the Prometheus and JSON outputs contain the same metrics.
func TestBothFormsShowTheSame(t *testing.T) {
	r := newRegistry(t, func(c *Config) { c.DisableHostname = true })
	r.Requests("/v1/kv/_")("GET", 3*time.Millisecond, false)
	r.recordPolled("autopilot.healthy", math.NaN())
	var inJSON []string
	m := r.Metrics()
	for _, g := range m.Gauges {
		inJSON = append(inJSON, g.Name)
	}
	for _, s := range append(m.Counters, m.Samples...) {
		inJSON = append(inJSON, s.Name)
	}
	for i, name := range inJSON {
		inJSON[i] = strings.Map(letter, name)
	}
	text, on := r.Prometheus()
	if !on {
		t.Fatal("Prometheus is off")
	}
	var inText []string
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok && !strings.HasPrefix(rest, "go_") && !strings.HasPrefix(rest, "process_") {
			name := strings.Fields(rest)[0]
			if strings.HasPrefix(name, "muster_") && strings.Fields(rest)[1] != "gauge" {
				name = strings.TrimSuffix(strings.TrimSuffix(name, "_total"), "_seconds")
			}
			inText = append(inText, name)
		}
	}
	inJSON = append(inJSON, "consul_autopilot_healthy") // its value is NaN, which JSON cannot encode
	slices.Sort(inJSON)
	slices.Sort(inText)
	if !slices.Equal(inJSON, inText) {
		t.Errorf("JSON has %q\nand Prometheus %q", inJSON, inText)
	}
}

func TestTheProcessIsMeasuredUntilTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t)
		go func() {
			_ = r.Run(t.Context(), func() map[string]float64 {
				return map[string]float64{"server.isLeader": 1, "state.kv_entries": 7, "serf.member.join": 3}
			})
		}()
		synctest.Wait()
		hostname, err := os.Hostname()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, g := range r.Metrics().Gauges {
			got[g.Name] = g.Value
		}
		for name, want := range map[string]float64{"server.isLeader": 1, "state.kv_entries": 7, "version": 1} {
			if got["consul."+hostname+"."+name] != want {
				t.Errorf("%s is not among %v", name, got)
			}
		}
		if got["consul."+hostname+".runtime.alloc_bytes"] == 0 {
			t.Errorf("memory is not among %v", got)
		}
		time.Sleep(3 * interval) // polling the same total again must not increase the counter
		if text, _ := r.Prometheus(); !strings.Contains(string(text), "\nconsul_serf_member_join 3\n") {
			t.Errorf("got %s", text)
		}
	})
}

func TestFollowedMetricsEndWithTheirReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t)
		go func() { _ = r.Run(t.Context(), noFigures) }()
		calls := 0
		r.WatchMetrics(t.Context(), func(apitype.Metrics) error { calls++; return os.ErrClosed })
		if calls != 1 {
			t.Errorf("a reader who was gone was called %d times", calls)
		}
	})
}

func TestCommandsAreMeasuredByKind(t *testing.T) {
	r := newRegistry(t)
	for _, cmd := range []any{&kv.Set{}, &kv.DeleteTree{}, &health.Transaction{}, &health.Register{}, &catalog.Deregister{}, &session.Create{}, &session.Renew{}, &state.Begin{}} {
		r.Command(cmd, time.Now())
	}
	counts := map[string]int{}
	for _, s := range r.Metrics().Samples {
		if s.Count > 0 {
			counts[s.Name] += s.Count
		}
	}
	want := map[string]int{"consul.session.apply": 1, "consul.session.renew": 1, "consul.kvs.apply": 2, "consul.txn.apply": 1, "consul.catalog.register": 1, "consul.catalog.deregister": 1}
	if !reflect.DeepEqual(counts, want) {
		t.Errorf("got %v, want %v", counts, want)
	}
}

// Applying any command to the state machine is recorded in a timer, under a name that existing
// dashboards use.
func TestEntriesAreMeasuredByKind(t *testing.T) {
	r := newRegistry(t)
	for _, cmd := range []any{
		&kv.Set{}, &kv.Write{}, &kv.Expire{}, &kv.Reap{}, &health.Transaction{}, &health.Register{}, &catalog.Deregister{}, &session.Expire{}, &prepared.Create{},
		&catalog.SetCoordinates{}, &state.SetAutopilot{}, &acl.SetToken{}, &acl.SetPolicy{}, &acl.SetRole{}, &acl.SetAuthMethod{}, &acl.SetBindingRule{}, &state.Begin{},
		&health.SetTrafficPolicy{},
	} {
		r.Applied(cmd, time.Now())
	}
	for _, s := range r.Metrics().Samples {
		want := 0
		switch {
		case s.Name == "consul.fsm.kvs":
			want = 3
		case strings.HasPrefix(s.Name, "consul.fsm."):
			want = 1
		}
		if s.Count != want {
			t.Errorf("%s has %d values, want %d", s.Name, s.Count, want)
		}
	}
}

func TestRequestsForTheCatalogAreCounted(t *testing.T) {
	r := newRegistry(t)
	request := r.Requests("/v1/catalog/service/_")
	request("GET", time.Second, false)
	request("GET", time.Second, true)
	r.Requests("/v1/catalog/connect/_")("GET", time.Second, false)
	r.Exceeded(true, "enforcing", true)
	r.Exceeded(true, "enforcing", false)
	text, _ := r.Prometheus()
	for _, line := range []string{
		`consul_client_api_catalog_service_nodes{node="n1"} 2`,
		`consul_client_api_success_catalog_service_nodes{node="n1"} 1`,
		`consul_client_rpc_error_catalog_service_nodes{node="n1"} 1`,
		`consul_client_rpc_error_catalog_register{node="n1"} 0`, // from the start
		`consul_rpc_rate_limit_exceeded{limit_type="global/write",mode="enforcing"} 2`,
		`consul_rpc_rate_limit_log_dropped 1`,
	} {
		if !strings.Contains(string(text), "\n"+line+"\n") {
			t.Errorf("%s is not in %s", line, text)
		}
	}
}

func TestDump(t *testing.T) {
	r := newRegistry(t, func(c *Config) { c.DisableHostname = true })
	r.Requests("/v1/kv/_")("GET", 3*time.Millisecond, false)
	r.Count("client.rpc")
	var out strings.Builder
	if err := r.Dump(&out); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		`\]\[G\] 'consul.members.servers.dc1': 0\.000`,
		`\]\[C\] 'consul.client.rpc': Count: 1 Min: 1\.000 Mean: 1\.000 Max: 1\.000 Stddev: 0\.000 Sum: 1\.000`,
		`\]\[S\] 'consul.api.http.GET.v1_kv_': Count: 1 Min: 3\.000 .* Sum: 3\.000`,
	} {
		if !regexp.MustCompile(`(?m)^\[\d{4}-.*` + line + `$`).MatchString(out.String()) {
			t.Errorf("%s is not in\n%s", line, &out)
		}
	}
	if strings.Contains(out.String(), "Count: 0") {
		t.Errorf("it has what nothing was added to:\n%s", &out)
	}
}

func TestSeriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t)
		go func() { _ = r.Run(t.Context(), noFigures) }()
		request := r.Requests("/v1/txn")
		for _, method := range []string{"GET", "BREW", "M1", "M2"} {
			request(method, time.Second, false)
		}
		metrics.Default().IncrCounterWithLabels([]string{"raft", "replication", "appendEntries", "logs"}, 1, []metrics.Label{{Name: "peer_id", Value: "gone"}})
		counts := func() map[string]int {
			counts := map[string]int{}
			m := r.Metrics()
			for _, s := range append(m.Samples, m.Counters...) {
				for _, name := range []string{"method", "peer_id"} {
					if value := s.Labels[name]; value != "" {
						counts[value] = s.Count
					}
				}
			}
			return counts
		}
		if got, want := counts(), (map[string]int{"GET": 1, "other": 3, "gone": 1}); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		time.Sleep(r.config.Retention + 4*interval)
		if got, want := counts(), (map[string]int{"GET": 0, "other": 0}); !reflect.DeepEqual(got, want) {
			t.Errorf("later: got %v, want %v", got, want)
		}
	})
}

func TestFilter(t *testing.T) {
	for _, c := range []struct {
		filter Filter
		shown  []string
	}{
		{Filter{Others: true}, []string{"consul.raft.apply", "consul.raft.commitTime", "muster.check.run"}},
		{Filter{Allow: []string{"consul.raft."}}, []string{"consul.raft.apply", "consul.raft.commitTime"}},
		{Filter{Others: true, Block: []string{"consul.raft", "muster."}, Allow: []string{"consul.raft.a"}}, []string{"consul.raft.apply"}},
		{Filter{Others: true, Block: []string{"consul.raft.apply"}, Allow: []string{"consul.raft.apply"}}, []string{"consul.raft.commitTime", "muster.check.run"}},
	} {
		var shown []string
		for _, name := range []string{"consul.raft.apply", "consul.raft.commitTime", "muster.check.run"} {
			if c.filter.passes(name) {
				shown = append(shown, name)
			}
		}
		if !slices.Equal(shown, c.shown) {
			t.Errorf("%+v shows %q, not %q", c.filter, shown, c.shown)
		}
	}
	r := newRegistry(t)
	if idle := r.Idle(Filter{Allow: []string{"consul.raft", "consul." + r.host + ".runtime"}, Block: []string{"consul.rafts", "muster.dns"}}); !slices.Equal(idle, []string{"consul.rafts"}) {
		t.Errorf("got %q", idle)
	}
	r.SetFilter(Filter{Allow: []string{"consul.raft.apply", "consul." + r.host + ".runtime.num_"}})
	if text, _ := r.Prometheus(); strings.Count(string(text), "# TYPE") != 2+strings.Count(string(r.processText()), "# TYPE") {
		t.Errorf("got %s", text)
	}
}
