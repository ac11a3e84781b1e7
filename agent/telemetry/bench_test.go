package telemetry_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/platformtest"
	"github.com/muster-sd/muster/agent/telemetry"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// oneKey answers every question with the same key.
type oneKey struct{ api.Store }

func (oneKey) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return &kv.Entry{Key: "a", Value: []byte("value")}, mvcc.Meta{Index: 7, KnownLeader: true}, nil
}

type measured struct {
	*telemetry.Registry
	monitor
}

// monitor is what a registry lacks.
type monitor interface {
	Monitor(ctx context.Context, level slog.Level, asJSON bool) (<-chan []byte, error)
}

type unmeasured struct{ api.Telemetry }

func (unmeasured) Answered(time.Duration) {}
func (unmeasured) Requests(string) func(string, time.Duration, bool) {
	return func(string, time.Duration, bool) {}
}

func reader(b *testing.B, t api.Telemetry) func(n int) {
	h, err := api.New(api.Deps{Config: api.Config{Datacenter: "dc1", NodeName: "n1"}, Store: oneKey{},
		Status: struct{ api.Status }{}, Local: struct{ api.Local }{}, Agent: struct{ api.Agent }{}, Telemetry: t, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	server := httptest.NewServer(h)
	b.Cleanup(server.Close)
	return func(n int) {
		for range n {
			answer, err := server.Client().Get(server.URL + "/v1/kv/a")
			if err != nil {
				b.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, answer.Body)
			_ = answer.Body.Close()
			if answer.StatusCode != http.StatusOK {
				b.Fatal(answer.Status)
			}
		}
	}
}

// BenchmarkMeasuredRead reads a key over HTTP with and without metrics, in turns, and reports
// the processor time of client and server. The difference can be less than what the machine
// does besides, so "%of-read" is also that of the measuring alone, by that of a read without.
func BenchmarkMeasuredRead(b *testing.B) {
	r, err := telemetry.New(telemetry.Config{Server: true, Retention: time.Hour, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	with, without := reader(b, measured{r, nil}), reader(b, unmeasured{})
	const turn = 500
	with(turn)
	without(turn)
	measure := r.Requests("/v1/kv/_")
	var more, share []float64
	for b.Loop() {
		measured, plain := processorTime(b, func() { with(turn) }), processorTime(b, func() { without(turn) })
		alone := processorTime(b, func() {
			for range 100 * turn {
				began := time.Now()
				measure("GET", time.Since(began), false)
			}
		}) / 100
		more = append(more, 100*(float64(measured)/float64(plain)-1))
		share = append(share, 100*float64(alone)/float64(plain))
	}
	slices.Sort(more)
	slices.Sort(share)
	b.ReportMetric(more[len(more)/2], "%more-cpu")
	b.ReportMetric(share[len(share)/2], "%of-read")
}

func processorTime(b *testing.B, do func()) time.Duration {
	before := platformtest.CPUTime(b)
	do()
	return platformtest.CPUTime(b) - before
}

// BenchmarkRequest is what the metrics of one request cost, and those of one DNS query.
func BenchmarkRequest(b *testing.B) {
	r, err := telemetry.New(telemetry.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	request := r.Requests("/v1/kv/_")
	b.Run("HTTP", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(p *testing.PB) {
			for p.Next() {
				request("GET", time.Millisecond, false)
			}
		})
	})
	b.Run("DNS", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(p *testing.PB) {
			for p.Next() {
				r.DNS("A", "NOERROR", time.Millisecond)
			}
		})
	})
}
