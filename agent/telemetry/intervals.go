package telemetry

import (
	"context"
	"math"
	"time"

	"github.com/muster-sd/muster/api"
)

// intervalOf returns when the interval of a moment began.
func intervalOf(t time.Time) time.Time { return t.Truncate(interval) }

// Metrics returns what was measured in the last complete interval, or in the first one
// while it lasts.
func (r *Registry) Metrics() api.Metrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last.Timestamp == "" {
		return r.measured(false)
	}
	return r.last
}

// FollowMetrics calls give after each interval with what was measured in it, until ctx
// ends or give fails.
func (r *Registry) FollowMetrics(ctx context.Context, give func(api.Metrics) error) {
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

// end ends the interval that lasts.
func (r *Registry) end(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = r.measured(true)
	r.began = intervalOf(now)
	r.remember(r.began)
	close(r.ended)
	r.ended = make(chan struct{})
	if now.Sub(r.rolled) >= quantileAge {
		r.rolled = now
		for _, s := range r.index.Load().sorted {
			if spread := s.spread.Load(); spread != nil {
				spread.roll()
			}
		}
	}
	r.dropSilent()
}

// measured returns what was measured since the last interval, and begins a new one if the
// interval is over. The caller holds the lock.
func (r *Registry) measured(over bool) api.Metrics {
	out := api.Metrics{Timestamp: r.began.UTC().String(),
		Gauges: []api.Gauge{}, Points: []api.Point{}, Counters: []api.Sample{}, Samples: []api.Sample{}}
	r.shown(func(s *series, name string) {
		switch s.kind {
		case gauge:
			if level := s.sum.load(); level-level == 0 { // JSON has no infinity, and nothing for what is no number
				out.Gauges = append(out.Gauges, api.Gauge{Name: r.withHost(gauge, name), Value: level, Labels: s.labelMap()})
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
		s.silent++
		if now.count != s.before.count {
			s.silent = 0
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

// sample is what was added to a series since the last interval. The caller holds the lock.
func (s *series) sample(name string) api.Sample {
	now := s.total()
	out := api.Sample{Name: name, Count: int(now.count - s.before.count), Labels: s.labelMap()}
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
