package catalogcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestNamedPortsOnTheCommandLine(t *testing.T) {
	a := agenttest.Start(t)
	register := func(arguments ...string) clitest.Result {
		return runLine("", append([]string{"services", "register", "-http-addr=" + a.HTTP}, arguments...)...)
	}
	const registered = "Registered service: web\n"
	register("-name=web", "-named-port=grpc").Check(t, clitest.Want{Err: `-named-port "grpc" is not of the form name=number`, Code: 1})
	register("-name=web", "-port=81", "-named-port=http=80").Check(t, clitest.Want{Err: "Port 81 differs from the default port 80", Code: 1})
	register("-name=web", "-named-port=http=80", "-named-port=grpc=90").Check(t, clitest.Want{Out: registered})
	file := clitest.WriteFile(t, "web.hcl", `service { name = "web" ports = [{ name = "http", port = 80, default = true }, { name = "grpc", port = 91 }] }`)
	register(file).Check(t, clitest.Want{Out: registered, Err: `the named ports from "http=80,grpc=90" to "http=80,grpc=91"`})
	agenttest.Eventually(t, "the list shows the ports", func() error {
		out := runLine("", "catalog", "instances", "-http-addr="+a.HTTP, "web").Out
		if !strings.Contains(out, "Ports\n") || !strings.Contains(out, ":80 ") || !strings.Contains(out, "http=80,grpc=91") {
			return fmt.Errorf("it is\n%s", out)
		}
		return nil
	})
}
