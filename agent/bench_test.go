package agent_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// rounds is how often a benchmark alternates between the agent and its baseline, so that other load
// on the machine affects both alike.
const rounds = 5

// cost is the time and the allocations per operation in one round. CPU time and allocations are
// those of the whole process, so they include the benchmark's client.
type cost struct{ wall, cpu, allocations float64 }

// compare runs b.N operations on the agent and as many on a baseline, the "ceiling", in alternating
// rounds, and reports the medians. The metric "of-ceiling" is the baseline's time divided by the
// agent's, so 1 is the best possible value. "cpu-of-ceiling" is the same ratio for CPU time, which
// is more reliable on a busy machine.
func compare(b *testing.B, ours, ceiling func(n int)) {
	n := (b.N + rounds - 1) / rounds
	var a, c []cost
	var ratios, cpuRatios []float64
	for range rounds {
		a = append(a, measure(b, n, ours))
		c = append(c, measure(b, n, ceiling))
		ours, best := a[len(a)-1], c[len(c)-1]
		ratios, cpuRatios = append(ratios, best.wall/ours.wall), append(cpuRatios, best.cpu/ours.cpu)
	}
	median := func(all []cost, of func(cost) float64) float64 {
		values := make([]float64, len(all))
		for i := range all {
			values[i] = of(all[i])
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	wall, cpu, allocations := func(c cost) float64 { return c.wall }, func(c cost) float64 { return c.cpu }, func(c cost) float64 { return c.allocations }
	slices.Sort(ratios)
	slices.Sort(cpuRatios)
	b.ReportMetric(median(a, wall), "ns/op")
	b.ReportMetric(median(c, wall), "ceiling-ns/op")
	b.ReportMetric(ratios[len(ratios)/2], "of-ceiling")
	b.ReportMetric(cpuRatios[len(cpuRatios)/2], "cpu-of-ceiling")
	b.ReportMetric(median(a, cpu), "cpu-ns/op")
	b.ReportMetric(median(c, cpu), "ceiling-cpu-ns/op")
	b.ReportMetric(median(a, allocations), "mallocs/op")
	b.ReportMetric(median(c, allocations), "ceiling-mallocs/op")
}

func measure(b *testing.B, n int, run func(n int)) cost {
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpu, began := testenv.CPUTime(b), time.Now()
	run(n)
	wall, spent := time.Since(began), testenv.CPUTime(b)-cpu
	runtime.ReadMemStats(&after)
	each := float64(n)
	return cost{float64(wall) / each, float64(spent) / each, float64(after.Mallocs-before.Mallocs) / each}
}

// authorizer is a benchmark client that sends one request after another on its own connection.
type authorizer interface {
	ask(serial uint64) error
	io.Closer
}

// clients connects count clients, and returns a function that makes them send n requests in total.
// Every call of that function reuses the same connections.
func clients(b *testing.B, count int, dial func() (authorizer, error)) func(n int) {
	b.Helper()
	var serial atomic.Uint64
	all := make([]authorizer, count)
	for i := range all {
		c, err := dial()
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = c.Close() })
		all[i] = c
	}
	return func(n int) {
		var left atomic.Int64
		left.Store(int64(n))
		var running sync.WaitGroup
		for _, c := range all {
			running.Go(func() {
				for left.Add(-1) >= 0 {
					if err := c.ask(serial.Add(1)); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		running.Wait()
	}
}

// lean is a minimal HTTP client, so that a benchmark mostly measures the server.
type lean struct {
	net.Conn
	in      *bufio.Reader
	out     []byte
	request func(out []byte, serial uint64) []byte
}

func dialHTTP(address string, request func(out []byte, serial uint64) []byte) func() (authorizer, error) {
	return func() (authorizer, error) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return nil, err
		}
		return &lean{Conn: c, in: bufio.NewReaderSize(c, 64<<10), request: request}, nil
	}
}

func (c *lean) ask(serial uint64) error {
	c.out = c.request(c.out[:0], serial)
	if _, err := c.Write(c.out); err != nil {
		return err
	}
	length := -1
	for first := true; ; first = false {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		line = bytes.TrimRight(line, "\r\n")
		if first && !bytes.HasPrefix(line, []byte("HTTP/1.1 200")) {
			return fmt.Errorf("answered with %q", line)
		}
		if len(line) == 0 {
			break
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(value)); err != nil {
				return err
			}
		}
	}
	if length < 0 {
		return fmt.Errorf("an answer has no length")
	}
	_, err := c.in.Discard(length)
	return err
}

// get returns a request generator that always produces a GET request for target.
func get(target string) func(out []byte, serial uint64) []byte {
	request := "GET " + target + " HTTP/1.1\r\nHost: muster\r\n\r\n"
	return func(out []byte, _ uint64) []byte { return append(out, request...) }
}

// serve starts a plain HTTP server with a handler, and returns its address.
func serve(b *testing.B, h http.Handler) (address string) {
	b.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(l) }()
	b.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

// register adds instances of a service to the catalog, each on its own node and with a passing
// check.
func register(b *testing.B, a *agenttest.Agent, service string, instances int) {
	b.Helper()
	for i := range instances {
		body := fmt.Sprintf(`{"Node": "%s-%d", "Address": "10.0.%d.%d",
			"Service": {"ID": "%[1]s-%[2]d", "Service": %[1]q, "Port": 8080, "Tags": ["v1", "primary"]},
			"Check": {"CheckID": "alive", "Name": "alive", "Status": "passing", "ServiceID": "%[1]s-%[2]d", "Output": "HTTP GET: 200 OK"}}`,
			service, i, i/250, i%250+1)
		got, err := integration.Try(context.Background(), http.DefaultClient, "PUT", a.URL("/v1/catalog/register"), body)
		if err != nil || got.Code != http.StatusOK {
			b.Fatal(got, err)
		}
	}
}

// same starts a plain HTTP server that always responds with the body and headers that the agent
// returns for target.
func same(b *testing.B, a *agenttest.Agent, pattern, target string) (address string) {
	b.Helper()
	response, err := http.Get(a.URL(target))
	if err != nil {
		b.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		b.Fatal(response.Status, err)
	}
	header := response.Header.Clone()
	header.Del("Date") // the server sets its own Date header
	header.Set("Content-Length", strconv.Itoa(len(body)))
	mux := chi.NewMux()
	mux.Get(pattern, func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), header)
		_, _ = w.Write(body)
	})
	return serve(b, mux)
}

// BenchmarkGet reads over HTTP from 16 concurrent clients. The baseline is a server that returns a
// precomputed response.
func BenchmarkGet(b *testing.B) {
	const atOnce = 16
	a := agenttest.Start(b, agenttest.OnDisk(b.TempDir()))
	if got, err := integration.Try(context.Background(), http.DefaultClient, "PUT", a.URL("/v1/kv/bench"), strings.Repeat("v", 256)); err != nil || got.Body != "true" {
		b.Fatal(got, err)
	}
	run := func(name, pattern, target string) {
		ours, ceiling := clients(b, atOnce, dialHTTP(a.HTTP, get(target))), clients(b, atOnce, dialHTTP(same(b, a, pattern, target), get(target)))
		b.Run(name, func(b *testing.B) { compare(b, ours, ceiling) })
	}
	run("key", "/v1/kv/*", "/v1/kv/bench")
	for _, instances := range []int{3, 50, 500} {
		service := fmt.Sprintf("of%d", instances)
		register(b, a, service, instances)
		run(fmt.Sprintf("health-%d", instances), "/v1/health/service/*", "/v1/health/service/"+service+"?passing")
	}
}

// questioner is a DNS client on a UDP socket of its own.
type questioner struct {
	net.Conn
	query, reply []byte
	answers      uint16
}

func dialDNS(address string, query []byte) func() (authorizer, error) {
	return dialDNSFor(address, query, 3)
}

// dialDNSFor is dialDNS for a query with any number of answers.
func dialDNSFor(address string, query []byte, answers uint16) func() (authorizer, error) {
	return func() (authorizer, error) {
		c, err := net.Dial("udp", address)
		if err != nil {
			return nil, err
		}
		return &questioner{c, slices.Clone(query), make([]byte, dns.MaxMsgSize), answers}, nil
	}
}

func (q *questioner) ask(serial uint64) error {
	binary.BigEndian.PutUint16(q.query, uint16(serial))
	if _, err := q.Write(q.query); err != nil {
		return err
	}
	n, err := q.Read(q.reply)
	if err != nil {
		return err
	}
	if n < 12 || !bytes.Equal(q.reply[:2], q.query[:2]) || q.reply[3]&0xf != 0 || binary.BigEndian.Uint16(q.reply[6:]) != q.answers {
		return fmt.Errorf("answered with %x", q.reply[:n])
	}
	return nil
}
