package telemetry

import (
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// historySize is the number of intervals in the history, which covers one hour.
const historySize = int(time.Hour / interval)

// history summarizes the agent's request rates, latency and memory for each interval of the last
// hour.
type history struct {
	end    time.Time // end of the newest interval in points
	points []apitype.MetricsMoment
	before traffic // the totals at the end of the newest interval
}

// traffic holds the totals of HTTP requests, DNS queries and HTTP 5xx responses since the agent
// started.
type traffic struct {
	requests, queries, failures float64
	answers                     counts // latency histogram of non-blocking HTTP requests
}

// traffic returns the current request totals, summed over the HTTP and DNS series.
func (r *Registry) traffic() (all traffic) {
	all.answers = r.answers.now()
	for _, s := range r.index.Load().sorted {
		switch s.name {
		case "api.http":
			all.requests += float64(s.count.Load())
		case "muster.http.errors":
			if s.labels[0].value >= "500" {
				all.failures += s.sum.load()
			}
		case "dns.query":
			all.queries += float64(s.count.Load())
		}
	}
	return all
}

// appendHistory appends the interval that ends at end to the history. The caller must hold r.mu.
func (r *Registry) appendHistory(end time.Time) {
	h, now := &r.history, r.traffic()
	seconds := interval.Seconds()
	moment := apitype.MetricsMoment{
		Requests: (now.requests - h.before.requests) / seconds,
		Failures: (now.failures - h.before.failures) / seconds,
		Queries:  (now.queries - h.before.queries) / seconds,
		Memory:   r.index.Load().byKey["runtime.sys_bytes"].sum.load(),
	}
	answers := now.answers.since(&h.before.answers)
	if half := answers.quantiles(0.5)[0]; half > 0 {
		moment.Latency = half
	}
	// If the machine was suspended, add empty points for the intervals that were missed.
	for missed := int(end.Sub(h.end)/interval) - 1; missed > 0 && len(h.points) > 0 && missed <= historySize; missed-- {
		h.points = append(h.points, apitype.MetricsMoment{})
	}
	h.points = append(h.points, moment)
	h.points = h.points[max(0, len(h.points)-historySize):]
	h.end, h.before = end, now
}

// MetricsHistory returns the agent's request rates, latency and memory for each interval of the
// last hour.
func (r *Registry) MetricsHistory() apitype.MetricsHistory {
	r.mu.Lock()
	defer r.mu.Unlock()
	return apitype.MetricsHistory{End: r.history.end, Seconds: int(interval.Seconds()), Moments: append([]apitype.MetricsMoment{}, r.history.points...)}
}
