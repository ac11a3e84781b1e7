package clustercmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// The error for a service on another node names that node.
func TestMaintenanceOfAServiceElsewhere(t *testing.T) {
	for id, want := range map[string]string{
		"web-1": `"web-1" is registered on the node "n2"`,
		"web":   `"web" is the name of a service. Its instance "web-1" is on the node "n2"`,
		"db-1":  `Unknown service ID "db-1"`,
	} {
		t.Run(id, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{
				"PUT /v1/agent/service/maintenance/" + id + "?enable=false":    {Status: 404, Body: `Unknown service ID "` + id + `".`},
				"GET /v1/catalog/services?filter=ServiceID+%3D%3D+%60web-1%60": {Body: `{"web":[]}`},
				"GET /v1/health/service/web":                                   {Body: `[{"Node":{"Node":"n2"},"Service":{"ID":"web-1"}}]`},
			})
			runLine("", "maint", "-http-addr="+stub.Address(), "-disable", "-service="+id).Check(t, clitest.Want{Err: want, Code: 1})
		})
	}
}
