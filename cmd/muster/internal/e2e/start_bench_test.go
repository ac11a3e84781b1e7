package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// These constants give the amount of data on the server in BenchmarkRestart, and the benchmarks'
// time limits.
const (
	loadedKeys      = 100_000
	loadedValue     = 128 // bytes
	loadedServices  = 5000
	loadedInstances = 20_000 // over all services
	loadedNodes     = 2000
	loadClients     = 64
	// loadLimit is the timeout for filling the server with data, and startLimit is the timeout of
	// each start.
	loadLimit  = 5 * time.Minute
	startLimit = time.Minute
	// lookInterval is the pause between two requests to a starting agent.
	lookInterval = time.Millisecond
	// quietTime is how long an agent stays idle before its memory is measured.
	quietTime = 5 * time.Second
)

// BenchmarkStart starts the binary as it is released, and reports the time from the start of the
// process until it is ready, and its memory use at that point. All results are medians.
func BenchmarkStart(b *testing.B) {
	b.Run("dev", func(b *testing.B) {
		benchmarkStarts(b, func() *proctest.Config { return devSettings(b) }, "-dev")
		b.ReportMetric(float64(sizeOf(b, binary(b)))/1e6, "binary-MB")
	})
	b.Run("fresh", func(b *testing.B) {
		benchmarkStarts(b, func() *proctest.Config { return proctest.NewConfig(b, "") })
	})
}

// BenchmarkRestart restarts a server with a large data set. The data is either all in the Raft log,
// or in a snapshot that the server took with its default settings.
func BenchmarkRestart(b *testing.B) {
	for _, bench := range []struct {
		name, extra string
		filled      func(testing.TB, *proctest.Agent)
	}{
		{"log", "raft_snapshot_threshold = 10000000", fill},
		{"snapshot", "", fillAndSnapshot},
	} {
		b.Run(bench.name, func(b *testing.B) {
			s := proctest.NewConfig(b, bench.extra)
			p := startServer(b, s)
			bench.filled(b, p)
			full := usageOf(b, p.Pid())
			p.Stop(b, syscall.SIGTERM)
			benchmarkStarts(b, func() *proctest.Config { return s })
			b.ReportMetric(mib(full.resident), "filled-MiB")
		})
	}
}

// devSettings returns a configuration for -dev that sets only the ports.
func devSettings(b *testing.B) *proctest.Config {
	b.Helper()
	s := proctest.NewConfig(b, "")
	writeDevConfig(b, s)
	return s
}

// benchmarkStarts starts agents one after the other.
func benchmarkStarts(b *testing.B, next func() *proctest.Config, flags ...string) {
	var ready, write, cpu, resident, anonymous, peak []int
	for b.Loop() {
		began := time.Now()
		p := launch(b, next(), flags...)
		ready = append(ready, int(requestUntil(b, p, "GET", "/v1/status/leader", "", func(body string) bool { return len(body) > 2 }).Sub(began)))
		write = append(write, int(requestUntil(b, p, "PUT", "/v1/kv/start", "x", func(body string) bool { return body == "true" }).Sub(began)))
		b.StopTimer()
		cpu = append(cpu, int(usageOf(b, p.Pid()).cpu))
		rest := time.NewTimer(quietTime)
		<-rest.C
		now := usageOf(b, p.Pid())
		resident, anonymous, peak = append(resident, now.resident), append(anonymous, now.anonymous), append(peak, now.peak)
		p.Stop(b, syscall.SIGTERM)
		b.StartTimer()
	}
	b.ReportMetric(float64(medianOf(ready))/1e6, "ready-ms")
	b.ReportMetric(float64(medianOf(write))/1e6, "write-ms")
	b.ReportMetric(float64(medianOf(cpu))/1e6, "cpu-ms")
	b.ReportMetric(mib(medianOf(resident)), "RSS-MiB")
	b.ReportMetric(mib(medianOf(anonymous)), "anonymous-MiB")
	b.ReportMetric(mib(medianOf(peak)), "peak-MiB")
}

// requestUntil repeats a request to a starting agent until wanted accepts the response body, and
// returns the time at which that happened.
func requestUntil(b testing.TB, p *proctest.Agent, method, path, body string, wanted func(string) bool) time.Time {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	ticker := time.NewTicker(lookInterval)
	defer ticker.Stop()
	for {
		status, answer, err := request(ctx, http.DefaultClient, method, "http://"+p.Address()+path, body)
		if err == nil && status == http.StatusOK && wanted(strings.TrimSpace(answer)) {
			return time.Now()
		}
		select {
		case <-p.Done:
			b.Fatalf("the agent ended while it started:\n%s%s", p.Stdout, p.Stderr)
		case <-ctx.Done():
			b.Fatalf("%s %s did not succeed within %s: status %d, %v", method, path, startLimit, status, err)
		case <-ticker.C:
		}
	}
}

func request(ctx context.Context, client *http.Client, method, url, body string) (status int, answer string, err error) {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	response, err := client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, soakMaxAnswer))
	return response.StatusCode, string(text), err
}

// fill writes keys and instances, each with its own request, so that the Raft log has one entry for
// each.
func fill(b testing.TB, p *proctest.Agent) {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), loadLimit)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: loadClients}}
	defer client.CloseIdleConnections()
	base, value := "http://"+p.Address(), strings.Repeat("v", loadedValue)
	var next atomic.Int64
	var group sync.WaitGroup
	for range loadClients {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < loadedKeys+loadedInstances; i = int(next.Add(1)) - 1 {
				path, body := fmt.Sprintf("/v1/kv/filled/%06d", i), value
				if i >= loadedKeys {
					path, body = "/v1/catalog/register", filledInstance(i-loadedKeys)
				}
				if status, answer, err := request(ctx, client, "PUT", base+path, body); err != nil || status != http.StatusOK {
					b.Errorf("%s: status %d %s %v", path, status, answer, err)
					return
				}
			}
		})
	}
	group.Wait()
	if b.Failed() {
		b.FailNow()
	}
}

// fillAndSnapshot fills a server and waits for the first snapshot after that.
func fillAndSnapshot(b testing.TB, p *proctest.Agent) {
	b.Helper()
	fill(b, p)
	full := time.Now()
	eventually(b, loadLimit, "there is a snapshot", func(context.Context) error {
		states, err := filepath.Glob(filepath.Join(p.DataDir(), "raft", "snapshots", "*[0-9]", "state.bin"))
		for _, state := range states {
			if info, err := os.Stat(state); err == nil && info.ModTime().After(full) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%d older ones", len(states)))
	})
}

// filledInstance is a registration: a node, an instance with metadata, and two checks.
func filledInstance(i int) string {
	name := fmt.Sprintf("filled-%d", i%loadedServices)
	id := fmt.Sprintf("%s-%d", name, i)
	node := fmt.Sprintf("node-%d", i%loadedNodes)
	return fmt.Sprintf(`{"Node":%q,"Address":"127.2.%d.%d",
"Service":{"ID":%q,"Service":%q,"Port":%d,"Tags":["primary","v1"],"Meta":{"version":"1.2.3"}},
"Checks":[{"CheckID":"host","Name":"host","Status":"passing"},{"CheckID":"service:%s","Name":"service","ServiceID":%q,"Status":"passing"}]}`,
		node, i%loadedNodes/250, i%loadedNodes%250+1, id, name, 1024+i%60000, id, id)
}

func sizeOf(b testing.TB, path string) int64 {
	b.Helper()
	info, err := os.Stat(path)
	if err != nil {
		b.Fatal(err)
	}
	return info.Size()
}
