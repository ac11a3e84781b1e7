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
)

// took adds a duration.
func (s *series) took(d time.Duration) { s.add(float64(d) / float64(time.Millisecond)) }

// pathLabel converts a route such as /v1/kv/_ to the label that dashboards for Consul
// select, v1_kv_. The label ends before the route's first variable.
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
	other := of("other") // clients could make up any number of them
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

// Answered records how long an HTTP request took that did not wait for a change.
func (r *Registry) Answered(took time.Duration) {
	r.answers.add(float64(took) / float64(time.Millisecond))
}

// RequestFailed counts an HTTP request that was answered with an error.
func (r *Registry) RequestFailed(status int) {
	r.find(counter, "muster.http.errors", label{"status", strconv.Itoa(status)}).add(1)
}

// queries are the series of DNS queries for one type of records.
type queries struct{ all, ofType *series }

// DNS records that a DNS query for a type of records was answered, and with which code.
// There are as many types as there are names of them.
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

// DNSLimited records that a DNS query was over the limit of its client.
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

// CheckTurned records that a check changed its status.
func (r *Registry) CheckTurned(now *health.Check, _ health.Status) {
	r.find(counter, "muster.check.turns", label{"status", string(now.Status)}).add(1)
}

// Blocked counts a registration or deregistration that an agent had no permission for.
func (r *Registry) Blocked(what, change string) {
	r.find(counter, "acl.blocked."+what+"."+change).add(1)
}

// Count adds one to a counter of the table that has no labels.
func (r *Registry) Count(name string) { r.find(counter, name).add(1) }

// Took adds how long something took that began then to a timer of the table that has no labels.
func (r *Registry) Took(name string, began time.Time) { r.find(timer, name).took(time.Since(began)) }

// Exceeded counts a read or a write that was over its limit, and whether the log was told of it.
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

// Update records values that the agent counts itself, as [Registry.Run] does periodically.
func (r *Registry) Update(values map[string]float64) {
	for name, value := range values {
		r.take(name, value)
	}
}

// Run measures the process and the agent until ctx ends. Figures returns what the agent
// counts itself, by the names in the table: levels, and how much it came to so far.
func (r *Registry) Run(ctx context.Context, figures func() map[string]float64) error {
	for {
		r.library.EmitRuntimeStats()
		r.Update(figures())
		if now := time.Now(); !now.Before(r.began.Add(interval)) {
			r.end(now)
		}
		next := time.NewTimer(time.Until(time.Now().Truncate(lookInterval).Add(lookInterval)))
		select {
		case <-next.C:
		case <-ctx.Done():
			next.Stop()
			return nil
		}
	}
}

// take takes over one figure.
func (r *Registry) take(name string, value float64) {
	m := metricOf(gauge, name)
	s := r.find(m.kind, name, r.place(m)...)
	if m.kind == gauge {
		s.set(value)
	} else if more := value - s.sum.load(); more > 0 {
		s.add(more)
	}
}
