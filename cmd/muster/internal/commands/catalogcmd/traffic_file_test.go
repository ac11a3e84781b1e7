package catalogcmd

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestOutdatedTrafficFileUndoesNoChange(t *testing.T) {
	a := agenttest.Start(t)
	traffic := func(code int, args ...string) clitest.Result {
		t.Helper()
		got := runLine("", append([]string{"traffic", args[0], "-http-addr=" + a.HTTP}, args[1:]...)...)
		if got.Code != code || (code != 0 && !strings.Contains(got.Err, "has changed since")) {
			t.Fatalf("%q: got %+v, want the exit code %d", args, got, code)
		}
		return got
	}
	show := func() string { return traffic(0, "show", "-format=json", "web").Out }
	empty := show()
	traffic(0, "set", "-tag=v2", "-percent=5", "web")
	traffic(1, "set", "web", empty)
	edited := strings.Replace(show(), `"Percent": 5`, `"Percent": 50`, 1)
	traffic(0, "set", "web", edited)
	traffic(0, "set", "web", edited) // outdated, but equal to the stored policy
	traffic(0, "set", "-tag=v2", "-percent=0", "web")
	rolledBack := show()
	traffic(1, "set", "-dry-run", "web", edited)
	traffic(1, "set", "web", edited)
	if got := show(); got != rolledBack {
		t.Errorf("the policy is %s, want %s", got, rolledBack)
	}
	traffic(0, "set", "web", `{"Weights":[{"Tag":"v2","Percent":7}]}`)
	if got := show(); !strings.Contains(got, `"Percent": 7`) {
		t.Errorf("data without an index has left the policy %s", got)
	}
}
