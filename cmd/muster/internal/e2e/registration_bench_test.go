//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// BenchmarkRegistrations measures the rate of new registrations at a client agent. strace adds 5 ms
// to every sync of the agent and its server.
func BenchmarkRegistrations(b *testing.B) {
	if _, err := exec.LookPath("strace"); err != nil {
		b.Skip(err)
	}
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprint(clients, " clients"), func(b *testing.B) {
			agent := startWithSlowDisks(b)
			var rate float64
			for b.Loop() {
				rate += registrationRate(b, agent, clients)
			}
			b.ReportMetric(rate/float64(b.N), "registrations/s")
		})
	}
}

// startWithSlowDisks starts a server and a client agent, and returns the latter's API.
func startWithSlowDisks(b *testing.B) *api.Agent {
	c := proctest.NewCluster(b, 1, 1, "")
	for _, a := range c.Agents() {
		a.Wrapper = []string{"strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", os.DevNull,
			"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_exit=5000"}
	}
	c.Start(b)
	return c.Clients[0].Client.Agent()
}

// registrationRate registers instances with one check for a second, and returns their number per second.
func registrationRate(b *testing.B, agent *api.Agent, clients int) float64 {
	var count atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for range clients {
		group.Go(func() {
			for time.Since(began) < time.Second && !b.Failed() {
				id := fmt.Sprint(began.UnixNano(), "-", count.Add(1))
				check := &api.AgentServiceCheck{TTL: "1h", Status: api.HealthPassing}
				if err := agent.ServiceRegister(&api.AgentServiceRegistration{ID: id, Name: "web", Port: 80, Check: check}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	group.Wait()
	return float64(count.Load()) / time.Since(began).Seconds()
}
