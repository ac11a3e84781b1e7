package e2e

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRTTWithOneNode(t *testing.T) {
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	muster(t, p, "rtt", "n1").Check(t, clitest.Want{Out: "Estimated n1 <-> n1 rtt: 0.020 ms (using LAN coordinates)\n"})
	muster(t, p, "rtt", "-wan", "n1.dc1").Check(t, clitest.Want{Out: "Estimated n1.dc1 <-> n1.dc1 rtt: 0.020 ms (using WAN coordinates)\n"})
}
