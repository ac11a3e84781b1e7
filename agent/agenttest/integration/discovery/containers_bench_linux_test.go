package discovery_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/local/containers/dockertest"
)

// BenchmarkLabels measures the cost of registering containers by their labels, in a server process
// that watches a mock Docker engine.
func BenchmarkLabels(b *testing.B) {
	b.Cleanup(proctest.RemoveBuilds)
	app := httptest.NewServer(http.NotFoundHandler())
	b.Cleanup(app.Close)
	port := app.Listener.Addr().(*net.TCPAddr).Port
	for _, count := range []int{50, 500} {
		b.Run(fmt.Sprint("stop/", count), func(b *testing.B) { benchmarkStops(b, count, port) })
	}
	b.Run("idle/500", func(b *testing.B) { benchmarkIdle(b, 500, port) })
}

// benchmarkStops reports the time from a container's stop event until DNS omits the container, and
// the agent's CPU time in that period.
func benchmarkStops(b *testing.B, count, port int) {
	engine, a := startLabelled(b, count, port)
	var delays, costs []time.Duration
	for b.Loop() {
		name := fmt.Sprint("s", len(delays)%count)
		before, began := cpuTimeOf(a), time.Now()
		engine.Stop(name)
		awaitAnswers(b, a, name, 0)
		delays, costs = append(delays, time.Since(began)), append(costs, cpuTimeOf(a)-before)
		engine.Exit(name, 0)
		engine.Start(name, "127.0.0.1")
		awaitAnswers(b, a, name, 1)
	}
	slices.Sort(delays)
	slices.Sort(costs)
	b.ReportMetric(1000*delays[len(delays)/2].Seconds(), "median-ms")
	b.ReportMetric(1000*slices.Max(delays).Seconds(), "worst-ms")
	b.ReportMetric(1000*costs[len(costs)/2].Seconds(), "median-cpu-ms")
}

// benchmarkIdle compares the CPU time of two idle agents, for a minute per iteration. One gets its
// instances from container labels, and the other has the same instances and TCP checks in its
// configuration file.
func benchmarkIdle(b *testing.B, count, port int) {
	var hcl strings.Builder
	for i := range count {
		fmt.Fprintf(&hcl, `service { name = "s%d", port = %d, check { tcp = "127.0.0.1:%[2]d", interval = "10s" } }`+"\n", i, port)
	}
	plain := startWithServices(b, proctest.NewConfig(b, hcl.String()), count)
	_, labelled := startLabelled(b, count, port)
	before := cpuTimeOf(labelled) - cpuTimeOf(plain)
	for b.Loop() {
		<-time.After(time.Minute)
	}
	b.ReportMetric(100*(cpuTimeOf(labelled)-cpuTimeOf(plain)-before).Seconds()/b.Elapsed().Seconds(), "%core")
}

func startLabelled(b *testing.B, count, port int) (*dockertest.Engine, *proctest.Agent) {
	engine := new(dockertest.Engine)
	useEngine(b, engine)
	for i := range count {
		name := fmt.Sprint("s", i)
		engine.Create(name, "muster.service="+name, fmt.Sprint("muster.port=", port))
		engine.Start(name, "127.0.0.1")
	}
	return engine, startWithServices(b, proctest.NewConfig(b, dockerServices), count)
}

func startWithServices(b *testing.B, c *proctest.Config, count int) *proctest.Agent {
	a := &proctest.Agent{Config: c}
	a.Start(b)
	a.AwaitLeader(b)
	for i := range count {
		awaitAnswers(b, a, fmt.Sprint("s", i), 1)
	}
	return a
}

// awaitAnswers polls every millisecond until a service has a number of addresses.
func awaitAnswers(b *testing.B, a *proctest.Agent, service string, want int) {
	query := new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeA)
	for began := time.Now(); time.Since(began) < time.Minute; <-time.After(time.Millisecond) {
		if reply, err := dns.Exchange(query, a.DNSAddress()); err == nil && len(reply.Answer) == want {
			return
		}
	}
	b.Fatalf("%s does not have %d addresses", service, want)
}

// cpuTimeOf returns an agent's CPU time. It adds up the times of the threads, which the kernel
// reports more precisely than the process's total.
func cpuTimeOf(a *proctest.Agent) (sum time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", a.Pid())) // the pattern is valid
	for _, path := range threads {
		text, _ := os.ReadFile(path) // a thread can end meanwhile
		var spent time.Duration
		if _, err := fmt.Sscan(string(text), &spent); err == nil {
			sum += spent
		}
	}
	return sum
}
