package telemetry

import (
	"context"
	"math"
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// intervalOf returns the start of the aggregation interval that contains t.
func intervalOf(t time.Time) time.Time { return t.Truncate(interval) }

// Metrics returns the metrics of the last complete aggregation interval. Until the first interval
// is complete, it returns the values recorded so far.
func (r *Registry) Metrics() apitype.Metrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last.Timestamp == "" {
		return r.measured(false)
	}
	return r.last
}

// WatchMetrics calls give with the metrics of each aggregation interval as that interval ends. It
// returns when ctx is canceled or give returns an error.
func (r *Registry) WatchMetrics(ctx context.Context, give func(apitype.Metrics) error) {
	for {
		r.mu.Lock()
		ended := r.ended
		r.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
		if give(r.Metrics()) != nil {
			return
		}
	}
}

// end finishes the current aggregation interval and starts the next. It saves the interval's
// metrics, and wakes the callers of [Registry.WatchMetrics].
func (r *Registry) end(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = r.measured(true)
	r.began = intervalOf(now)
	r.appendHistory(r.began)
	close(r.ended)
	r.ended = make(chan struct{})
	if now.Sub(r.rolled) >= quantileAge {
		r.rolled = now
		for _, s := range r.index.Load().sorted {
			if spread := s.histogram.Load(); spread != nil {
				spread.roll()
			}
		}
	}
	r.dropIdle()
}

// measured returns the metrics recorded in the current aggregation interval. If over is true, it
// also resets the series for the next interval. The caller must hold r.mu.
func (r *Registry) measured(over bool) apitype.Metrics {
	out := apitype.Metrics{Timestamp: r.began.UTC().String(),
		Gauges: []apitype.Gauge{}, Points: []apitype.Point{}, Counters: []apitype.Sample{}, Samples: []apitype.Sample{}}
	r.forEachExported(func(s *series, name string) {
		switch s.kind {
		case gauge:
			if level := s.sum.load(); level-level == 0 { // skip infinities and NaN, which JSON cannot encode
				out.Gauges = append(out.Gauges, apitype.Gauge{Name: r.withHost(gauge, name), Value: level, Labels: s.labelMap()})
			}
		case counter:
			out.Counters = append(out.Counters, s.sample(name))
		case timer:
			out.Samples = append(out.Samples, s.sample(name))
		}
	})
	if !over {
		return out
	}
	for _, s := range r.index.Load().sorted {
		now := s.total()
		s.idleIntervals++
		if now.count != s.before.count {
			s.idleIntervals = 0
		}
		s.before = now
		s.begin()
	}
	return out
}

func (s *series) labelMap() map[string]string {
	labels := make(map[string]string, len(s.labels))
	for _, l := range s.labels {
		labels[l.name] = l.value
	}
	return labels
}

// sample summarizes the values that were added to s in the current interval. The caller must hold
// Registry.mu.
func (s *series) sample(name string) apitype.Sample {
	now := s.total()
	out := apitype.Sample{Name: name, Count: int(now.count - s.before.count), Labels: s.labelMap()}
	if out.Count == 0 {
		return out
	}
	n, sum := float64(out.Count), now.sum-s.before.sum
	out.Sum, out.Rate, out.Mean = sum, sum/interval.Seconds(), sum/n
	out.Min, out.Max = min(s.lowest.load(), out.Mean), max(s.highest.load(), out.Mean)
	if out.Count > 1 {
		out.Stddev = math.Sqrt(max(0, (n*s.squares.load()-sum*sum)/(n*(n-1))))
	}
	return out
}
