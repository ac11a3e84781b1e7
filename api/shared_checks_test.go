package api

import (
	"net/http"
	"testing"

	"github.com/muster-sd/muster/health/check"
)

func TestSharedChecksGetOnlyTheStatus(t *testing.T) {
	g := newGuarded(t)
	for request, refused := range map[string]bool{
		"GET /v1/status/leader": false, "GET /v1/status/peers": false, "GET /v1/agent/ready": false,
		"GET /v1/kv/app/a": true, "PUT /v1/kv/app/a": true, "GET /v1/agent/self": true, "GET /debug/pprof/cmdline": true,
		"GET /v1/status/leader/../../kv/app/a": true,
	} {
		w := do(t, g.http, request, "", check.SharedHeader, "1", "X-Consul-Token", root)
		if (w.Code == http.StatusForbidden) != refused {
			t.Errorf("%s: got %d %s", request, w.Code, w.Body)
		}
	}
}
