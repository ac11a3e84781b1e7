package catalogcmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestInvalidRegistrationHasARemedy(t *testing.T) {
	a := agenttest.Start(t)
	for flag, remedy := range map[string]string{"-address=0.0.0.0": "Omit the address", "-id=consul": "Choose another ID"} {
		runLine("", "services", "register", "-http-addr="+a.HTTP, "-name=web", flag).Check(t, clitest.Want{Err: remedy, Code: 1})
	}
}
