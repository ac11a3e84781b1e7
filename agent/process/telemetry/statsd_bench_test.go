package telemetry_test

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"

	"github.com/muster-sd/muster/agent/process/telemetry"
	"github.com/muster-sd/muster/internal/testenv"
)

// BenchmarkStatsd measures the CPU time for the metrics of one DNS
// query. The baseline is the sink of go-metrics, which sends a line for each sample.
func BenchmarkStatsd(b *testing.B) {
	for _, name := range []string{"sampled", "go-metrics"} {
		b.Run(name, func(b *testing.B) {
			server, err := net.ListenPacket("udp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			defer server.Close()
			address := server.LocalAddr().String()
			r, err := telemetry.New(telemetry.Config{Node: "node-1", Logger: slog.New(slog.DiscardHandler),
				Sinks: []telemetry.Sink{{Network: "udp", Address: address}}})
			if err != nil {
				b.Fatal(err)
			}
			send := func() {}
			if name == "sampled" {
				var group sync.WaitGroup
				defer group.Wait()
				ctx, cancel := context.WithCancel(b.Context())
				defer cancel()
				group.Go(func() { _ = r.Push(ctx) })
			} else {
				sink, err := metrics.NewStatsdSink(address)
				if err != nil {
					b.Fatal(err)
				}
				defer sink.Shutdown()
				send = func() {
					sink.AddSample([]string{"consul.dns.domain_query.node-1"}, 0.012)
					sink.AddSample([]string{"consul.dns.query.node-1.A"}, 0.012)
				}
			}
			cpu := processorTime(b, func() {
				for i := 0; b.Loop(); i++ {
					r.DNS("A", "NOERROR", 12*time.Microsecond)
					if send(); i%100 == 0 {
						runtime.Gosched() // the library drops samples if its queue is full
					}
				}
			})
			b.ReportMetric(float64(cpu)/float64(b.N), "cpu-ns/op")
		})
	}
}

func processorTime(b *testing.B, do func()) time.Duration {
	before := testenv.CPUTime(b)
	do()
	return testenv.CPUTime(b) - before
}
