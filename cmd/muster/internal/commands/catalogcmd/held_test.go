package catalogcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHeldInstancesAreNamed(t *testing.T) {
	const held = `"Held": [{"Node": "apps", "Service": "web", "ServiceID": "web-1", "Address": "10.0.0.1", "Port": 80, "Until": "2026-11-21T04:00:00Z"}]`
	const line = "web-1 on apps (10.0.0.1:80), at most until 2026-11-21 04:00:00 UTC."
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := map[string]string{
			"/v1/catalog/why/web":                  whyJSON(nil, nil, `, "Stale": "no leader", `+held),
			"/v1/agent/why/dns/web.service.consul": `{"Answers": [{}], ` + held + `}`,
			"/v1/agent/discovery-cache":            `{"Stale": 1, "AgeSeconds": 90, ` + held + `}`,
		}[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_, _ = io.WriteString(w, body)
	}))
	defer agent.Close()
	for _, c := range []struct {
		command, args, want string
		code                int
	}{
		{"why", "web", line, 0},
		{"why", "web", "may be stale: no leader", 0},
		{"why", "-node=other web", "no current", 2},
		{"why", "db", "up to 1m30s old", 1},
		{"dns", "web.service.consul", line, 0},
	} {
		got := runLine("", strings.Fields(c.command+" -http-addr="+agent.URL+" "+c.args)...)
		if got.Code != c.code || !strings.Contains(got.Out+got.Err, c.want) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
