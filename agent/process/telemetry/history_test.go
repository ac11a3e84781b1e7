package telemetry

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHistoryOfAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t)
		go func() { _ = r.Run(t.Context(), noFigures) }()
		request := r.Requests("/v1/kv/_")
		time.Sleep(time.Second) // so that nothing happens just when an interval ends
		for minute := range 70 {
			for range 60 * (minute + 1) {
				request("GET", time.Minute, false) // as one that waits for a change
				r.Answered(2 * time.Millisecond)
				r.DNS("A", "NOERROR", time.Millisecond)
			}
			r.RequestFailed(404)
			r.RequestFailed(500)
			time.Sleep(time.Minute)
		}
		got := r.MetricsHistory()
		if len(got.Moments) != historySize || got.Seconds != 10 || time.Since(got.End) > interval {
			t.Fatalf("got %d moments of %d s until %s, now is %s", len(got.Moments), got.Seconds, got.End, time.Now())
		}
		var requests, queries, failures float64
		for _, m := range got.Moments {
			requests, queries, failures = requests+10*m.Requests, queries+10*m.Queries, failures+10*m.Failures
			if m.Memory == 0 || m.Requests > 0 && (m.Latency < 1.9 || m.Latency > 2.3) || m.Requests == 0 && m.Latency != 0 {
				t.Fatalf("got %+v", m)
			}
		}
		const want = 60 * 60 * (11 + 70) / 2 // in the last 60 of 70 minutes
		if requests != want || queries != want || failures != 60 {
			t.Errorf("got %v requests and %v queries, want %v; %v failed", requests, queries, want, failures)
		}
	})
}
