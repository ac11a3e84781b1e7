package agenttest

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/testenv/ports"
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

// awaitFree waits up to a second until a stopped agent's ports can be bound again. They can stay in
// use briefly, because a child process that another test forks holds copies of all sockets until it
// calls exec. If a port is still in use afterwards, the starting agent reports the error.
func awaitFree(numbers ...int) {
	deadline := time.Now().Add(time.Second)
	for _, port := range numbers {
		for port > 0 && !ports.Free(port) && time.Now().Before(deadline) {
			time.Sleep(pollInterval)
		}
	}
}
