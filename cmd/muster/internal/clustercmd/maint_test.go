package clustercmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// The error for a service on another node names that node.
func TestMaintenanceOfAServiceElsewhere(t *testing.T) {
	for id, want := range map[string]string{
		"web-1": `"web-1" is registered on the node "n2"`,
		"web":   `"web" is the name of a service. One of its instances is "web-1", on the node "n2"`,
		"db-1":  `Unknown service ID "db-1"`,
	} {
		t.Run(id, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{
				"PUT /v1/agent/service/maintenance/" + id + "?enable=false": {Status: 404, Body: `Unknown service ID "` + id + `".`},
				"GET /v1/catalog/services":                                  {Body: `{"web":[],"consul":[]}`},
				"GET /v1/catalog/service/web":                               {Body: `[{"Node":"n2","ServiceID":"web-1","ServiceName":"web"}]`},
			})
			runLine("", "maint", "-http-addr="+stub.Address(), "-disable", "-service="+id).Check(t, clitest.Want{Err: want, Code: 1})
		})
	}
}
