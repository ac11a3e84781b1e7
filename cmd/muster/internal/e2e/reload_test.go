package e2e

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// With auto_reload_config, a changed configuration file takes effect without a signal. "muster
// reload" reports an invalid file, and the changed settings that need a restart.
func TestE2EAutoReload(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const auto = "auto_reload_config = true\n"
	s := proctest.NewConfig(t, auto)
	p := startServer(t, s)
	s.HCL = auto + `service { name = "web" port = 80 }`
	s.Write(t)
	expectPorts(t, p, "web.service.consul.", 80)

	s.HCL = auto + `nonsense = 1`
	s.Write(t)
	muster(t, p, "reload").Check(t, clitest.Want{Err: "nonsense", Code: 1})
	expectPorts(t, p, "web.service.consul.", 80)

	if err := os.Remove(s.File()); err != nil {
		t.Fatal(err)
	}
	s.HCL = auto + "service { name = \"web\" port = 81 }\ndomain = \"example\""
	s.Write(t)
	expectPorts(t, p, "web.service.consul.", 81)
	muster(t, p, "reload").Check(t, clitest.Want{Out: "Configuration reload triggered\nNeeds a restart: domain: from \"consul.\" to \"example\"\n"})
}
