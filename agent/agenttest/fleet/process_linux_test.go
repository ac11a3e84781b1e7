// Package fleet measures clusters with many client agents. It has only benchmarks, which use the
// default ports on addresses in 127.1.0.0/16. Run them with make fleet and make scale.
package fleet

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var (
	agents  = flag.Int("agents", 0, "number of client agents")
	steady  = flag.Duration("steady", 30*time.Second, "how long to measure the steady state")
	timeout = flag.Duration("phase-timeout", 150*time.Second, "how long to wait for each recovery")
)

func serverAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{127, 1, 0, byte(1 + i)}) }

func clientAddr(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 1, byte(1 + i/250), byte(1 + i%250)})
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// start starts an agent with the default settings, which joins the first server. The -artifacts flag
// keeps its log.
func start(b *testing.B, addr netip.Addr, flags ...string) *proctest.Agent {
	if *agents == 0 {
		b.Skip("requires -agents")
	}
	name := "node-" + strings.ReplaceAll(addr.String(), ".", "-")
	log, err := os.Create(filepath.Join(b.ArtifactDir(), name+".log"))
	must(b, err)
	defer log.Close()
	a := &proctest.Agent{Config: &proctest.Config{Dir: b.TempDir(), IP: addr.String(), Ports: proctest.Ports{HTTP: 8500}, Log: log, Token: managementToken}}
	must(b, os.WriteFile(a.File(), []byte("enable_debug = true"), 0o600))
	a.Start(b, append(flags, "-node="+name, "-bind="+a.IP, "-client="+a.IP, "-data-dir="+a.DataDir(), "-retry-join="+serverAddr(0).String())...)
	return a
}

// get decodes the response of an HTTP endpoint.
func get(a *proctest.Agent, path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return a.Get(ctx, path, into)
}

// lists returns an error unless an endpoint returns a list of the given length.
func lists(p *proctest.Agent, path string, want int) error {
	var list []struct{}
	if err := get(p, path, &list); err != nil || len(list) == want {
		return err
	}
	return fmt.Errorf("%s lists %d, want %d", path, len(list), want)
}

// usage returns the total CPU time of processes, and the resident memory of the largest in MiB.
func usage(b *testing.B, processes ...*proctest.Agent) (cpu time.Duration, memory float64) {
	for _, p := range processes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid()))
		must(b, err)
		field := func(number int) int { // as numbered in proc_pid_stat(5)
			n, err := strconv.Atoi(strings.Fields(string(stat))[number-1])
			must(b, err)
			return n
		}
		cpu += time.Duration(field(14)+field(15)) * 10 * time.Millisecond
		memory = max(memory, float64(field(24)*os.Getpagesize())/(1<<20))
	}
	return cpu, memory
}

// await polls until check succeeds or the phase times out, and returns how long that took.
func await(b *testing.B, check func() error) time.Duration {
	b.Helper()
	for began, logged := time.Now(), time.Now(); ; time.Sleep(250 * time.Millisecond) {
		err := check()
		if err != nil && time.Since(began) < *timeout {
			if time.Since(logged) > 10*time.Second {
				logged = time.Now()
				b.Log("waiting:", err)
			}
			continue
		}
		if err != nil {
			b.Fatalf("after %s: %v", *timeout, err)
		}
		return time.Since(began)
	}
}

// report records a benchmark metric. It also logs the value, so that the value survives the failure
// of a later phase.
func report(b *testing.B, unit string, value float64) {
	b.Helper()
	b.Logf("%s: %.1f", unit, value)
	b.ReportMetric(value, unit)
}
