package discovery_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/client"
)

// hostWithSecrets starts a cluster with a node that has the service web and two secret services.
// The returned token may not read the secret services.
func hostWithSecrets(t *testing.T) (c *agenttest.Cluster, token string) {
	c = agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
	s := c.Leader()
	setWeb(t, s, 1, "passing")
	s.Put(t, "/v1/txn", `[
		{"Service": {"Verb": "set", "Node": "host", "Service": {"Service": "secret-a", "ID": "secret-1", "Tags": ["secret-tag"],
			"Ports": [{"Name": "secret-port", "Port": 80, "Default": true}]}}},
		{"Service": {"Verb": "set", "Node": "host", "Service": {"Service": "Secret-B", "ID": "secret-2"}}}]`)
	for _, name := range []string{"web", "secret-a"} {
		s.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "other", "Address": "192.0.2.2", "Service": {"Service": %q}}`, name))
	}
	token = integration.Grant(t, s, 1, `node "host" { policy = "write" } service_prefix "" { policy = "write" }
		service "secret-a" { policy = "deny" } service "Secret-B" { policy = "deny" }`)
	time.Sleep(time.Second)
	return c, token
}

// requestAs sends a request with a token, and returns the response body. The response must have the
// given status, and must not reveal a secret service.
func requestAs(t *testing.T, a *agenttest.Agent, token, request string, status int) string {
	t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	r, err := integration.Try(t.Context(), a.Client(), parts[0], a.URL(parts[1]+"&token="+token), strings.TrimSpace(parts[2]))
	if err != nil || r.Code != status || !strings.Contains(request, "secret") && strings.Contains(strings.ToLower(r.Body), "secret") {
		t.Errorf("%s at %s: got %d %s, %v; want status %d and no secret", request, a.Name, r.Code, r.Body, err, status)
	}
	return r.Body
}

func decodeAs[T any](t *testing.T, body string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(body), &value); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return value
}

func TestNodeDrainHidesUnreadableServices(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, token := hostWithSecrets(t)
		for _, a := range c.Agents() {
			for _, request := range []string{"PUT /v1/drains?", "POST /v1/drain-preview?"} {
				if body := requestAs(t, a, token, request+` {"Node": "host"}`, http.StatusConflict); !strings.Contains(body, `instance of "(hidden-`) {
					t.Errorf("%s: got %s", request, body)
				}
				effect := decodeAs[client.DrainEffect](t, requestAs(t, a, token, request+` {"Node": "host", "Force": true}`, http.StatusOK))
				for i := range effect.Services {
					effect.Services[i].Name, _, _ = strings.Cut(effect.Services[i].Name, "-")
				}
				want := []client.DrainedService{{Name: "web", Selected: 1, Drained: 1, Available: 1}, {Name: "(hidden", Redacted: true}, {Name: "(hidden", Last: true, Redacted: true}}
				if !slices.Equal(effect.Services, want) || len(effect.LostTags)+len(effect.LostPorts) > 0 {
					t.Errorf("%s: got %+v", request, effect)
				}
				requestAs(t, a, token, "DELETE /v1/drains?node=host", http.StatusOK)
			}
			requestAs(t, a, token, "GET /v1/drain-checks?node=host&max-age=1s", http.StatusForbidden)
		}
		absent := integration.Grant(t, c.Leader(), 2, `node "absent" { policy = "write" }`)
		for _, request := range []string{"PUT /v1/drains?", "POST /v1/drain-preview?"} {
			if body := requestAs(t, c.Leader(), absent, request+` {"Node": "absent"}`, http.StatusConflict); !strings.Contains(body, "is not in the catalog") {
				t.Errorf("%s: got %s", request, body)
			}
		}
	})
}

func TestWaitForAnUnreadableService(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, token := hostWithSecrets(t)
		a := c.Clients[0]
		effect := decodeAs[client.DrainEffect](t, requestAs(t, a, token, `POST /v1/drain-preview? {"Node": "host", "Force": true}`, http.StatusOK))
		first, second := effect.Services[1].Name, effect.Services[2].Name
		wait := func(service, query string, status int) string {
			t.Helper()
			return requestAs(t, a, token, "GET /v1/consumers/"+url.PathEscape(service)+"?idle=20s&grace=0s&node=host&"+query, status)
		}
		if r := decodeAs[client.Consumers](t, wait(first, "wait=1s", http.StatusOK)); r.Confirmed || len(r.Available) != 1 {
			t.Errorf("before the drain, got %+v", r)
		}

		time.Sleep(time.Minute)
		if _, err := readAs(t.Context(), a, "shop", "/v1/health/service/secret-a?passing&token="+integration.ManagementToken); err != nil {
			t.Fatal(err)
		}
		requestAs(t, a, token, `PUT /v1/drains? {"Node": "host", "Force": true}`, http.StatusOK)
		for _, step := range []struct {
			service, query string
			confirmed      bool
		}{{second, "wait=2s", true}, {first, "wait=2s", false}, {first, "wait=1m", true}} {
			r := decodeAs[client.Consumers](t, wait(step.service, step.query, http.StatusOK))
			if r.Confirmed != step.confirmed || r.Service != step.service || !r.Redacted || len(r.Consumers) > 0 {
				t.Errorf("%+v: got %+v", step, r)
			}
		}
		wait("secret-a", "wait=1s", http.StatusForbidden)

		c.Leader().Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "secret-1"}`)
		wait(first, "wait=1s", http.StatusBadRequest) // it must not confirm the other service instead
		wait(second, "wait=1s", http.StatusBadRequest)
	})
}

func TestWaitWithAnUncachedTokenOutlastsAnOutage(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		s := c.Servers[0]
		setWeb(t, s, 1, "critical")
		token := integration.Grant(t, s, 1, `service "web" { policy = "write" }`)
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
		body := make(chan string)
		go func() {
			body <- requestAs(t, c.Clients[0], token, "GET /v1/consumers/web?id=web-1&idle=1s&wait=2m", http.StatusOK)
		}()
		time.Sleep(20 * time.Second)
		s.Rerun()
		if r := decodeAs[client.Consumers](t, <-body); !r.Confirmed {
			t.Errorf("got %+v", r)
		}
	})
}
