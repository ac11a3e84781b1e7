package catalogcmd

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRegisterReportsReplacement(t *testing.T) {
	file := func(text string) string { return clitest.WriteFile(t, "web.hcl", `service { name = "web" `+text+` }`) }
	for name, hcl := range map[string]string{"agent": "", "shared node": `shared_node = "apps"`} {
		a := agenttest.Start(t, agenttest.HCL(hcl))
		a.Put(t, "/v1/traffic/web", `{"WeightTag": "weight="}`) // the tag that -weight adds must not count as a change
		for _, step := range []struct{ args, want string }{
			{"-name=web,-address=192.0.2.1,-port=9001,-tag=a,-tag=b", ""},
			{"-name=web,-address=192.0.2.1 ,-port=9001,-tag=b,-tag=a,-weight=2", ""},
			{"-name=web,-address=192.0.2.1,-port=9002,-id=team/web 2", ""},
			{"-name=web,-address=192.0.2.1,-port=9003,-id=team/web 2", `"team/web 2", which changed the port from 9002 to 9003` + "\n"},
			{"-name=web,-address=192.0.2.2,-port=9001,-tag=a,-tag=b", `changed the address from "192.0.2.1" to "192.0.2.2"` + "\n"},
			{"-name=web,-address=192.0.2.2,-weight=5", `changed the port from 9001 to 0 and the tags from ["a" "b"] to []`},
			{file(`address = "192.0.2.2" tags = ["c"] enable_tag_override = true`), `changed the tags from [] to ["c"]`},
			{file(`address = "192.0.2.2" tags = ["d"] enable_tag_override = true`), ""},
			{file(`address = "192.0.2.2"`), "changed the tags from"},
			{file(`address = "192.0.2.2"`), ""},
			{"-name=web,-socket=/run/a", `the socket from "" to "/run/a"`},
		} {
			if hcl != "" && strings.Contains(step.args, "-socket") {
				continue // a shared node requires an address
			}
			got := runLine("", append([]string{"services", "register", "-http-addr=" + a.HTTP}, strings.Split(step.args, ",")...)...)
			if got.Code != 0 || got.Out != "Registered service: web\n" || !strings.Contains(got.Err, step.want) || (got.Err == "") != (step.want == "") {
				t.Errorf("%s, %s: got %+v, want the warning %q", name, step.args, got, step.want)
			}
		}
	}
}

func TestRegisterNeedsNoReadPermission(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		registerPath: {}, "GET /v1/agent/health/service/id/web?format=json": {Status: 403, Body: "Permission denied"},
	})
	runLine("", "services", "register", "-http-addr="+stub.Address(), "-name=web").Check(t, clitest.Want{Out: "Registered service: web\n"})
}
