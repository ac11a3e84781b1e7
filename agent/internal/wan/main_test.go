package wan_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/wan"
	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) {
	wan.Ports = agenttest.Ports
	os.Exit(parallel.Run(m))
}
