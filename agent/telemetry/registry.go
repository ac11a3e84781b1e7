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

	"github.com/muster-sd/muster/api"
)

// Config says how a registry shows what it measures.
type Config struct {
	// Server gives the series of a server, too.
	Server bool
	// Datacenter, Node and Version are in labels.
	Datacenter, Node, Version string
	// Prefix is the first part of every name. Empty is "consul" for the names that
	// Consul has too, and "muster" for Muster's own.
	Prefix string
	// DisableHostname leaves the host's name out of those of gauges.
	DisableHostname bool
	// Retention is how long a series about another agent is shown after the last value.
	// Zero shows Prometheus nothing at all.
	Retention time.Duration
	// Sinks are the servers that are sent everything.
	Sinks  []Sink
	Logger *slog.Logger
}

// Registry holds all series. Its methods may be called from any goroutine.
type Registry struct {
	config  Config
	host    string // the second part of the names of gauges, or empty
	library *metrics.Metrics
	process func() prometheus.Gatherer // created by the first scrape
	filter  atomic.Pointer[Filter]
	index   atomic.Pointer[index]
	dns     atomic.Pointer[map[string]queries] // by type; replaced, never changed

	answers spread // of HTTP requests that did not wait

	mu      sync.Mutex
	last    api.Metrics   // those of the last whole interval
	began   time.Time     // when the interval began that lasts
	ended   chan struct{} // closed when that one ends
	rolled  time.Time     // when the quantiles forgot a minute
	history history
}

// index is a set of series. It never changes: a new series makes a new one, so that
// finding one takes no lock.
type index struct {
	byKey  map[string]*series
	sorted []*series
}

// New returns a registry. Raft and memberlist measure into the one that was made last in
// the process, because their library has one place for all.
func New(c Config) (*Registry, error) {
	r := &Registry{config: c, began: intervalOf(time.Now()), ended: make(chan struct{}), rolled: time.Now()}
	r.process = sync.OnceValue(newProcessMetrics)
	r.SetFilter(Filter{Others: true})
	if !c.DisableHostname {
		r.host, _ = os.Hostname() // as the library does: without a name, there is none
	}
	r.index.Store(&index{byKey: map[string]*series{}})
	r.dns.Store(&map[string]queries{})
	for i := range table {
		m := &table[i]
		if m.where&labelled == 0 && (m.where&servers == 0 || c.Server) {
			r.find(m.kind, m.name, r.place(m)...)
		}
	}
	version, prerelease, _ := strings.Cut(c.Version, "-")
	r.find(gauge, "version", label{"version", version}, label{"pre_release", prerelease}).set(1)

	l := metrics.DefaultConfig("")
	l.EnableHostname = false
	l.EnableRuntimeMetrics = false // Run measures the process, and ends
	var err error
	r.library, err = metrics.NewGlobal(l, librarySink{r})
	return r, err
}

// place returns the labels of a metric that has the same ones at all times.
func (r *Registry) place(m *metric) []label {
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

// SetFilter says which series are shown from now on. Before, all are.
func (r *Registry) SetFilter(f Filter) { r.filter.Store(&f) }

// find returns the series with a name and labels, and makes it if there is none.
func (r *Registry) find(k kind, name string, labels ...label) *series {
	var buffer [200]byte // keeps the key of a known series off the heap
	key := append(buffer[:0], name...)
	for _, l := range labels {
		key = append(append(append(append(key, ';'), l.name...), '='), l.value...)
	}
	if s, ok := r.index.Load().byKey[string(key)]; ok {
		return s
	}
	return r.enter(k, name, string(key), labels)
}

// enter makes a series.
func (r *Registry) enter(k kind, name, key string, labels []label) *series {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.index.Load()
	if s, ok := old.byKey[key]; ok {
		return s // another was faster
	}
	own := make([]label, len(labels))
	for i, l := range labels {
		own[i] = label{l.name, strings.Clone(l.value)} // which may be a part of a whole request
	}
	s := newSeries(metricOf(k, strings.Clone(name)), key, own)
	x := &index{byKey: maps.Clone(old.byKey)}
	x.byKey[key] = s
	at, _ := slices.BinarySearchFunc(old.sorted, s, bySortedKey)
	x.sorted = slices.Insert(slices.Clone(old.sorted), at, s)
	r.index.Store(x)
	return s
}

// dropSilent removes the series about other servers that nothing was added to for the retention
// time. The caller holds the lock.
func (r *Registry) dropSilent() {
	limit := int(max(r.config.Retention, minRetention) / interval)
	gone := func(s *series) bool { return s.passing && s.silent > limit }
	old := r.index.Load()
	if !slices.ContainsFunc(old.sorted, gone) {
		return
	}
	x := &index{byKey: maps.Clone(old.byKey), sorted: slices.DeleteFunc(slices.Clone(old.sorted), gone)}
	maps.DeleteFunc(x.byKey, func(_ string, s *series) bool { return gone(s) })
	r.index.Store(x)
}

// shown calls do with each series that the filter lets through, sorted, and its name.
func (r *Registry) shown(do func(s *series, name string)) {
	filter := r.filter.Load()
	for _, s := range r.index.Load().sorted {
		name := r.fullName(s.name)
		if filter.passes(name, r.withHost(s.kind, name)) {
			do(s, name)
		}
	}
}

// fullName puts the first part before the name of a metric.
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

// withHost puts the host behind the first part of a gauge's name.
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
