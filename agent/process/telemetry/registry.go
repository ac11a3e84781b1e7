// Package telemetry collects metrics. One [Registry] holds the agent's own series and
// those that Raft and memberlist report through go-metrics. It exports them as JSON, in
// the Prometheus text format and to statsd servers. See DESIGN.md.
package telemetry

import (
	"cmp"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/muster-sd/muster/api/apitype"
)

// Config configures how a [Registry] names and exports its metrics.
type Config struct {
	// Server makes the registry also create the series that only servers have.
	Server bool
	// Datacenter, Node and Version are used as label values.
	Datacenter, Node, Version string
	// Prefix is the first component of every metric name. If it is empty, metrics that Consul also
	// has begin with "consul", and Muster's own with "muster".
	Prefix string
	// DisableHostname omits the host name from the names of gauges.
	DisableHostname bool
	// Retention is how long a series about another agent is kept after its last update. Zero
	// disables Prometheus output.
	Retention time.Duration
	// Sinks lists the statsd servers to which [Registry.Push] sends the metrics.
	Sinks  []Sink
	Logger *slog.Logger
}

// Registry holds all series. Its methods may be called from any goroutine.
type Registry struct {
	config  Config
	host    string // host name to insert into gauge names, or empty
	library *metrics.Metrics
	process func() prometheus.Gatherer // created by the first scrape
	filter  atomic.Pointer[Filter]
	index   atomic.Pointer[index]
	dns     atomic.Pointer[map[string]queries] // by record type; the map is copied on write

	answers histogram // latencies of non-blocking HTTP requests

	mu      sync.Mutex
	last    apitype.Metrics // metrics of the last complete interval
	began   time.Time       // start of the current interval
	ended   chan struct{}   // closed when the current interval ends
	rolled  time.Time       // when the timers last discarded old values
	history history
}

// index is an immutable set of series. Adding a series replaces the whole index with a copy, so
// that lookups need no lock.
type index struct {
	byKey  map[string]*series
	sorted []*series
}

// New returns a registry. Raft and memberlist report through the process-wide sink of go-metrics,
// so their metrics go to the registry that was created last.
func New(c Config) (*Registry, error) {
	r := &Registry{config: c, began: intervalOf(time.Now()), ended: make(chan struct{}), rolled: time.Now()}
	r.process = sync.OnceValue(newProcessMetrics)
	r.SetFilter(Filter{Others: true})
	if !c.DisableHostname {
		r.host, _ = os.Hostname() // like go-metrics, omit the host name on error
	}
	r.index.Store(&index{byKey: map[string]*series{}})
	r.dns.Store(&map[string]queries{})
	for i := range table {
		m := &table[i]
		if m.where&labelled == 0 && (m.where&servers == 0 || c.Server) {
			r.find(m.kind, m.name, r.fixedLabels(m)...)
		}
	}
	version, prerelease, _ := strings.Cut(c.Version, "-")
	r.find(gauge, "version", label{"version", version}, label{"pre_release", prerelease}).set(1)

	l := metrics.DefaultConfig("")
	l.EnableHostname = false
	// Registry.Run polls the runtime's metrics instead. Unlike the library's goroutine, it can be
	// stopped.
	l.EnableRuntimeMetrics = false
	var err error
	r.library, err = metrics.NewGlobal(l, librarySink{r})
	return r, err
}

// fixedLabels returns the fixed labels of a metric, such as the datacenter or the node name.
func (r *Registry) fixedLabels(m *metric) []label {
	switch {
	case m.where&here != 0:
		return []label{{"datacenter", r.config.Datacenter}}
	case m.where&node != 0:
		return []label{{"node", r.config.Node}}
	case m.where&lan != 0:
		return []label{{"network", "lan"}}
	}
	return nil
}

func bySortedKey(a, b *series) int { return cmp.Compare(a.key, b.key) }

// SetFilter sets the filter that selects the exported series. Until it is called, all series are
// exported.
func (r *Registry) SetFilter(f Filter) { r.filter.Store(&f) }

// find returns the series with the given name and labels, and creates it if it does not exist.
func (r *Registry) find(k kind, name string, labels ...label) *series {
	var buffer [200]byte // lets the lookup of an existing series avoid allocation
	key := append(buffer[:0], name...)
	for _, l := range labels {
		key = append(append(append(append(key, ';'), l.name...), '='), l.value...)
	}
	if s, ok := r.index.Load().byKey[string(key)]; ok {
		return s
	}
	return r.create(k, name, string(key), labels)
}

// create creates a series and adds it to the index. It is the slow path of [Registry.find].
func (r *Registry) create(k kind, name, key string, labels []label) *series {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.index.Load()
	if s, ok := old.byKey[key]; ok {
		return s // another goroutine created it first
	}
	own := make([]label, len(labels))
	for i, l := range labels {
		// Clone the value, because it may be a substring that would keep a whole request in memory.
		own[i] = label{l.name, strings.Clone(l.value)}
	}
	s := newSeries(metricOf(k, strings.Clone(name)), key, own)
	x := &index{byKey: maps.Clone(old.byKey)}
	x.byKey[key] = s
	at, _ := slices.BinarySearchFunc(old.sorted, s, bySortedKey)
	x.sorted = slices.Insert(slices.Clone(old.sorted), at, s)
	r.index.Store(x)
	return s
}

// dropIdle removes the series about other servers that have had no update for the retention time.
// The caller must hold r.mu.
func (r *Registry) dropIdle() {
	limit := int(max(r.config.Retention, minRetention) / interval)
	gone := func(s *series) bool { return s.perPeer && s.idleIntervals > limit }
	old := r.index.Load()
	if !slices.ContainsFunc(old.sorted, gone) {
		return
	}
	x := &index{byKey: maps.Clone(old.byKey), sorted: slices.DeleteFunc(slices.Clone(old.sorted), gone)}
	maps.DeleteFunc(x.byKey, func(_ string, s *series) bool { return gone(s) })
	r.index.Store(x)
}

// forEachExported calls do for each series that the filter allows, in sorted order. It passes the
// series and its full name.
func (r *Registry) forEachExported(do func(s *series, name string)) {
	filter := r.filter.Load()
	for _, s := range r.index.Load().sorted {
		name := r.fullName(s.name)
		if filter.passes(name, r.withHost(s.kind, name)) {
			do(s, name)
		}
	}
}

// fullName returns a metric's exported name, which begins with the configured or the default
// prefix.
func (r *Registry) fullName(name string) string {
	own, isOwn := strings.CutPrefix(name, "muster.")
	switch {
	case r.config.Prefix != "" && isOwn:
		return r.config.Prefix + "." + own
	case r.config.Prefix != "":
		return r.config.Prefix + "." + name
	case isOwn:
		return name
	}
	return "consul." + name
}

// withHost inserts the host name after the prefix of a gauge's name. It returns the names of other
// kinds of metrics unchanged.
func (r *Registry) withHost(k kind, name string) string {
	if r.host == "" || k != gauge {
		return name
	}
	prefix := r.config.Prefix
	if prefix == "" {
		prefix, _, _ = strings.Cut(name, ".")
	}
	return prefix + "." + r.host + name[len(prefix):]
}
