package setupcmd

import (
	"fmt"
	"net/http"
	"os"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRetirementEndsTheDrainsOfOneHost(t *testing.T) {
	const list, ofNode, ofInstance = "GET /v1/drains", "DELETE /v1/drains?node=App", "DELETE /v1/drains?id=web-1&node=app&service=web"
	const drains = `[{"Node": "App"}, {"Node": "other"}, {"Node": "app", "Service": "web", "ServiceID": "web-1"}]`
	for name, c := range map[string]struct {
		listed, ended clitest.Response
		requests      []string
		fails         bool
	}{
		"drains":    {clitest.Response{Body: drains}, clitest.Response{Body: "{}"}, []string{list, ofNode, ofInstance}, false},
		"no list":   {clitest.Response{Status: http.StatusForbidden}, clitest.Response{}, []string{list}, true},
		"a refusal": {clitest.Response{Body: drains}, clitest.Response{Status: http.StatusForbidden}, []string{list, ofNode}, true},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{list: c.listed, ofNode: c.ended, ofInstance: c.ended})
		err := endDrains(t.Context(), endpoint{url: stub.Server.URL, token: os.DevNull}, "app")
		var got []string
		for _, r := range stub.Requests {
			got = append(got, r.Line)
		}
		if (err != nil) != c.fails || fmt.Sprint(got) != fmt.Sprint(c.requests) {
			t.Errorf("%s: got %v after %q", name, err, got)
		}
	}
}
