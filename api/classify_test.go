package api

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/limit/fair"
)

func TestClassify(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/kv/jobs/leader?acquire="+someID, "")
	g.ok("PUT /v1/kv/plain/key", "")
	g.ask("", "PUT /v1/kv/denied?acquire="+someID, "")
	for want, requests := range map[fair.Kind][]string{
		fair.Short: {
			"GET /v1/kv/a", "GET /v1/kv/a?index=0", "GET /v1/kv/a?consistent", "GET /v1/kv/jobs/leader", "PUT /v1/kv/jobs/leader?index=1&consistent",
			"GET /v1/agent/service/web", "GET /v1/agent/check/pass/web", "PUT /v1/agent/check/unknown", "GET /ui/", "GET /v1/kv/a?%",
		},
		fair.Vital: {
			"GET /v1/agent/ready", "GET /v1/status/leader", "PUT /v1/catalog/register", "PUT /v1/catalog/deregister",
			"PUT /v1/session/renew/1", "PUT /v1/session/destroy/1", "PUT //v1/agent/check/pass/a", "PUT /v1/agent/check/warn/a",
			"PUT /v1/agent/check/fail/a", "PUT /v1/agent/check/update/a", "PUT /v1/agent/check/register", "PUT /v1/agent/check/deregister/a",
			"PUT /v1/agent/service/register", "PUT /v1/agent/service/deregister/a", "PUT /v1/agent/service/maintenance/a",
		},
		fair.Waiting: {
			"GET /v1/watch", "GET /v1/agent/monitor", "GET /v1/agent/metrics/stream", "GET /v1/agent/service/web?hash=a",
			"GET /v1/health/service/web?index=1&consistent", "GET /v1/kv/plain/key?index=1", "GET /v1/kv/denied?index=1",
			"GET /v1/kv/jobs?index=1", "GET /v1/kv/jobs/other?index=1", "GET /v1/kv/?recurse&index=1",
		},
		fair.LockWatch: {
			"GET /v1/kv/a?index=1&consistent", "GET /v1/kv/jobs/leader?index=1", "GET /v1/kv/jobs%2Fleader?consistent",
			"GET /v1/kv/jobs?recurse&index=1", "GET /v1/kv/jobs/?recurse&index=1",
		},
	} {
		for _, request := range requests {
			method, target, _ := strings.Cut(request, " ")
			if got, _ := g.http.Classify(httptest.NewRequest(method, target, nil)); got != want {
				t.Errorf("%s: kind %d, want %d", request, got, want)
			}
		}
	}
	r := httptest.NewRequest("GET", "/unknown", nil)
	r.Header.Set("Authorization", "Bearer secret")
	if _, token := g.http.Classify(r); token != "secret" {
		t.Errorf("got the token %q", token)
	}
}
