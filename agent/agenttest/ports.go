package agenttest

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/internal/ports"
)

// Ports returns distinct ports that are free on 127.0.0.1 for both TCP and UDP. Neither the kernel nor
// another test process assigns them, and this process reuses them only after all its other ports.
// In a [Virtual] test, they are ports of its own network.
func Ports(t testing.TB, count int) []int {
	t.Helper()
	if v := virtualOf(t); v != nil {
		return v.reservePorts(count)
	}
	return ports.Reserve(t, count)
}

// awaitFree waits until a stopped agent's ports can be bound again. A child process that another test
// starts holds copies of all sockets until its exec. A port that stays in use is the agent's to report.
func awaitFree(numbers ...int) {
	deadline := time.Now().Add(time.Second)
	for _, port := range numbers {
		for port > 0 && !ports.Free(port) && time.Now().Before(deadline) {
			time.Sleep(pollInterval)
		}
	}
}
