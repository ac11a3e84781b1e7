package fleet

import (
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// BenchmarkFleet runs a server and real client agents on this host. It measures how long the catalog
// takes to become exact after they start, after a pause of all, and after crashes.
func BenchmarkFleet(b *testing.B) {
	server := start(b, serverAddr(0), "-server", "-bootstrap-expect=1")
	var clients []*proctest.Agent
	check := func() error { return lists(server, "/v1/health/service/web?passing", len(clients)) }
	signal := func(to []*proctest.Agent, s syscall.Signal) {
		for _, p := range to {
			p.Signal(b, s)
		}
	}
	await(b, check)
	for i := range *agents {
		clients = append(clients, start(b, clientAddr(i), `-hcl=service { name = "web" port = 80 }`))
		time.Sleep(100 * time.Millisecond)
	}
	report(b, "start-s", await(b, check).Seconds())
	time.Sleep(*steady)

	signal(clients, syscall.SIGSTOP)
	time.Sleep(20 * time.Second)
	resumed := time.Now()
	signal(clients, syscall.SIGCONT)
	await(b, check)
	// Wait until the catalog has been correct for 20 seconds without a break. Gossip may wrongly
	// suspect an agent, and declares it failed only after a timeout.
	exact := time.Now()
	for ; time.Since(exact) < 20*time.Second && time.Since(resumed) < *timeout; time.Sleep(250 * time.Millisecond) {
		if check() != nil {
			exact = time.Now()
		}
	}
	report(b, "resume-s", exact.Sub(resumed).Seconds())

	kill := func(n int) float64 {
		began := time.Now()
		signal(clients[:n], syscall.SIGKILL)
		clients = clients[n:]
		await(b, check)
		return time.Since(began).Seconds()
	}
	report(b, "kill-one-s", kill(1))
	report(b, "kill-third-s", kill(*agents/3))
}
