package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestE2EWhy puts an instance through common failures, and checks each time that the explanation of
// "muster why" agrees with DNS.
func TestE2EWhy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	name := "web.service.consul."
	why := func(code int, args ...string) string {
		t.Helper()
		got := muster(t, p, append([]string{"why"}, args...)...)
		if got.Code != code {
			t.Errorf("why %v exits with %d, want %d:\n%s%s", args, got.Code, code, got.Out, got.Err)
		}
		return got.Out + got.Err
	}
	says := func(text string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			if !strings.Contains(text, line) {
				t.Errorf("no %q in\n%s", line, text)
			}
		}
	}
	says(why(2, "web"), `No instance of the service "web" is known`)

	registerInstances(t, p, 8080)
	says(why(1, "web"), "web: the only instance is unavailable.\n", "web-8080 on n1 (127.0.0.1:8080) is UNAVAILABLE.\n",
		"the application has not reported yet", "by 127.0.0.1:", "(PUT /v1/agent/service/register)")

	passes(t, p, "web-8080", api.HealthPassing)
	expectPorts(t, p, name, 8080)
	says(why(0, "web"), "web: the only instance is available.\n", "check service:web-8080 turned passing, by 127.0.0.1:", "(PUT /v1/agent/check/update/)")
	says(why(0, "-stale", "-node=n1", "web"), "web on n1: the only instance is available.\n")
	says(why(2, "-node=n2", "web"), `web has no current or recently removed instance on node "n2"`)

	muster(t, p, "maint", "-enable", "-service=web-8080", "-reason=new disk").Check(t, clitest.Want{Out: "Service maintenance is now enabled for \"web-8080\"\n"})
	expectPorts(t, p, name)
	says(why(1, "web"), "  Notes:       new disk\n", "muster maint -disable -service=web-8080",
		"check _service_maintenance:web-8080 registered critical, by 127.0.0.1:", "(PUT /v1/agent/service/maintenance/)")
	var a struct {
		Instances []struct {
			DNS   struct{ Configured struct{ Checks []string } }
			Local *struct{ Flaps int }
		}
		History struct{ Time *time.Time }
	}
	if err := json.Unmarshal([]byte(why(1, "-format=json", "web")), &a); err != nil {
		t.Fatal(err)
	}
	if len(a.Instances) != 1 || !slices.Equal(a.Instances[0].DNS.Configured.Checks, []string{"_service_maintenance:web-8080"}) ||
		a.Instances[0].Local == nil || a.Instances[0].Local.Flaps != 1 {
		t.Errorf("as JSON: %+v", a)
	}

	muster(t, p, "services", "deregister", "-id=web-8080").Check(t, clitest.Want{Out: "Deregistered service: web-8080\n"})
	expectPorts(t, p, name)
	says(why(1, "web"), "web: no instances remain registered.\n", "web-8080 on n1 (127.0.0.1:8080): ", "removed, by 127.0.0.1:", "(PUT /v1/agent/service/deregister/)")

	// The command also explains the service "consul", under which the servers register themselves.
	says(why(0, "consul"), "consul: the only instance is available.\n")
}
