package telemetry

import (
	"context"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
)

// took adds a duration to a timer, in milliseconds.
func (s *series) took(d time.Duration) { s.add(float64(d) / float64(time.Millisecond)) }

// pathLabel converts a route such as /v1/kv/_ to the label value that existing Consul dashboards
// expect, here v1_kv_. The label ends before the route's first variable.
func pathLabel(route string) string {
	if at := strings.Index(route, "/_"); at >= 0 {
		route = route[:at+1]
	}
	return strings.ReplaceAll(strings.TrimPrefix(route, "/"), "/", "_")
}

// Requests returns a function that records HTTP requests to a route, in which "_" stands
// for a variable. Each method's series is created by its first request.
func (r *Registry) Requests(path string) func(method string, took time.Duration, refused bool) {
	asked := r.catalogCalls(path)
	of := func(method string) func() *series {
		return sync.OnceValue(func() *series {
			return r.find(timer, "api.http", label{"method", method}, label{"path", pathLabel(path)})
		})
	}
	get, put, post, remove, head, options := of(http.MethodGet), of(http.MethodPut), of(http.MethodPost), of(http.MethodDelete), of(http.MethodHead), of(http.MethodOptions)
	// Other methods share one series, because clients could invent any number of method names.
	other := of("other")
	return func(method string, took time.Duration, refused bool) {
		s := other
		switch method {
		case http.MethodGet:
			s = get
		case http.MethodPut:
			s = put
		case http.MethodPost:
			s = post
		case http.MethodDelete:
			s = remove
		case http.MethodHead:
			s = head
		case http.MethodOptions:
			s = options
		}
		s().took(took)
		if asked != nil {
			asked(refused)
		}
	}
}

// Answered records the duration of an HTTP request that was not a blocking query.
func (r *Registry) Answered(took time.Duration) {
	r.answers.add(float64(took) / float64(time.Millisecond))
}

// RequestFailed counts an HTTP request that was answered with an error.
func (r *Registry) RequestFailed(status int) {
	r.find(counter, "muster.http.errors", label{"status", strconv.Itoa(status)}).add(1)
}

// queries holds the two timers in which a DNS query is recorded: the timer for all forward or all
// reverse lookups, and the timer for the query's record type.
type queries struct{ all, ofType *series }

// DNS records the duration and the response code of a DNS query. Each distinct recordType creates a
// series, so the caller must pass names from a bounded set.
func (r *Registry) DNS(recordType, code string, took time.Duration) {
	known, ok := (*r.dns.Load())[recordType]
	if !ok {
		known = r.findQueries(recordType)
	}
	known.all.took(took)
	known.ofType.took(took)
	if code != "NOERROR" {
		r.find(counter, "muster.dns.errors", label{"code", code}).add(1)
	}
}

func (r *Registry) findQueries(recordType string) queries {
	node, all := label{"node", r.config.Node}, "dns.domain_query"
	if recordType == "PTR" {
		all = "dns.ptr_query"
	}
	made := queries{r.find(timer, all, node), r.find(timer, "dns.query", node, label{"type", recordType})}
	r.mu.Lock()
	defer r.mu.Unlock()
	known := maps.Clone(*r.dns.Load())
	known[recordType] = made
	r.dns.Store(&known)
	return made
}

// DNSLimited counts a DNS query that exceeded its client's rate limit.
func (r *Registry) DNSLimited(byUDP bool) {
	transport := "tcp"
	if byUDP {
		transport = "udp"
	}
	r.find(counter, "muster.dns.limited", label{"transport", transport}).add(1)
}

// CheckRan records that a check was run.
func (r *Registry) CheckRan(kind string, status health.Status, took time.Duration) {
	r.find(timer, "muster.check.run", label{"kind", kind}, label{"status", string(status)}).took(took)
}

// CheckStatusChanged records that a check changed its status.
func (r *Registry) CheckStatusChanged(now *health.Check, _ health.Status) {
	r.find(counter, "muster.check.turns", label{"status", string(now.Status)}).add(1)
}

// Blocked counts a registration or deregistration that ACLs denied. what is "service", "check" or
// "node", and change is "registration" or "deregistration".
func (r *Registry) Blocked(what, change string) {
	r.find(counter, "acl.blocked."+what+"."+change).add(1)
}

// Count adds one to the named counter, which must have no labels.
func (r *Registry) Count(name string) { r.find(counter, name).add(1) }

// Took adds the time since began to the named timer, which must have no labels.
func (r *Registry) Took(name string, began time.Time) { r.find(timer, name).took(time.Since(began)) }

// Exceeded counts a read or write that exceeded the server's rate limit. told reports whether the
// caller logged the request; if not, a dropped log message is counted too.
func (r *Registry) Exceeded(write bool, mode string, told bool) {
	limit := "global/read"
	if write {
		limit = "global/write"
	}
	r.find(counter, "rpc.rate_limit.exceeded", label{"limit_type", limit}, label{"mode", mode}).add(1)
	if !told {
		r.Count("rpc.rate_limit.log_dropped")
	}
}

// Update records the current values of metrics that other packages track, by metric name.
// [Registry.Run] calls it periodically.
func (r *Registry) Update(values map[string]float64) {
	for name, value := range values {
		r.recordPolled(name, value)
	}
}

// Run polls the metrics of the Go runtime and the agent, and ends each aggregation interval, until
// ctx is canceled. figures returns the values that other packages track, by metric name: the
// current value of each gauge, and the running total of each counter. Because of this polling,
// those packages do not have to import telemetry.
func (r *Registry) Run(ctx context.Context, figures func() map[string]float64) error {
	for {
		r.library.EmitRuntimeStats()
		r.Update(figures())
		if now := time.Now(); !now.Before(r.began.Add(interval)) {
			r.end(now)
		}
		next := time.Now().Truncate(pollInterval).Add(pollInterval)
		if !backoff.Sleep(ctx, time.Until(next)) {
			return nil
		}
	}
}

// recordPolled records one polled value. For a counter, value is the running total, so only its
// increase is added.
func (r *Registry) recordPolled(name string, value float64) {
	m := metricOf(gauge, name)
	s := r.find(m.kind, name, r.fixedLabels(m)...)
	if m.kind == gauge {
		s.set(value)
	} else if more := value - s.sum.load(); more > 0 {
		s.add(more)
	}
}
