package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

func TestTrafficPolicyValidation(t *testing.T) {
	g := newGuarded(t)
	for _, tt := range []struct{ path, body, want string }{
		{"web", `{"Weights": [{"Weight": 1}, {"Weight": -1}]}`, "Weights[1].Weight must be from 0 to 65535, got -1"},
		{"web", `{"Weights": [{"Weight": 65536}]}`, "Weights[0].Weight must be from 0 to 65535, got 65536"},
		{"web", `{"Weights": [{"Weight": 1e30}]}`, "Weight"},
		{"web", `{"Weights": [{"Tag": "canary"}]}`, "Weights[0].Weight is required"},
		{"web", `{"Weights": [{"Tags": "canary", "Weight": 0}]}`, `unknown field "Tags"`},
		{"web", `{"Weights": [` + strings.Repeat(`{"Weight": 1},`, 256) + `{"Weight": 1}]}`, "Weights is 256 entries, got 257"},
		{"web", `{"Weights": [{"Weight": 1, "Tag": "` + strings.Repeat("x", 1<<16) + `"}]}`, "65536 bytes, got 65539"},
		{"web", `{"Weights": [{"Weight": 0, "Percent": 5}]}`, "Weights[0]"},
		{"web", `{"Weights": [{"Percent": -1}]}`, "Percent must be 0, or from 0.01 to 100"},
		{"web", `{"Weights": [{"Tag": "a", "Percent": 60}, {"Percent": 40.5}]}`, "100.5"},
		{"web", `{"MinHealthyPercent": 101}`, "MinHealthyPercent must be from 0 to 100, got 101"},
		{"web", `{"MinHealthyPercent": -1}`, "MinHealthyPercent"},
		{"web", `{"WeightMeta": "a.b"}`, `WeightMeta must be a metadata key of ASCII letters, digits, hyphens and underscores, got "a.b"`},
		{"web", `{"WeightMeta": "consul-weight"}`, "reserved prefix"},
		{"web", `{"WeightMeta": "` + strings.Repeat("x", 129) + `"}`, "WeightMeta is 128 bytes, got 129"},
		{"web", `{"WeightTag": "` + strings.Repeat("x", 257) + `"}`, "WeightTag is 256 bytes, got 257"},
		{"web", `{"WeightTag": "a\n"}`, "control characters"},
		{"web", `{"WeightTag": "c", "Weights": [{"Tag": "Canary", "Percent": 5}]}`, `would hide the tag "Canary"`},
		{"web", `{"Service": "db"}`, `Service is "db"`},
		{"web", "", "decode failed"},
		{"web", "null\n", "got null"},
		{"web", `{} {"MinHealthyPercent": 50}`, "data after"},
		{"web?cas=x", "{}", `Invalid cas "x"`},
		{"", "{}", "service name is missing"},
	} {
		if w := g.ask(root, "PUT /v1/traffic/"+tt.path, tt.body); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("got %d %s, want 400 with %q", w.Code, w.Body, tt.want)
		}
	}
	if got := g.ok("GET /v1/traffic", ""); got != "[]" {
		t.Errorf("stored policies: %s", got)
	}
}

func TestTrafficPolicyCheckAndSet(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/traffic/web?cas=0", "\ufeff"+`{"MinHealthyPercent": 50}`+"\r\n")
	stored := g.ok("GET /v1/traffic/WEB", "")
	var p health.TrafficPolicy
	if err := json.Unmarshal([]byte(stored), &p); err != nil || p.Weights == nil {
		t.Fatalf("got %s, %v", stored, err)
	}
	current := fmt.Sprint("?cas=", p.ModifyIndex)
	for i, step := range []struct{ method, query, body, want string }{
		{"PUT", "?cas=0", "{}", "false"},
		{"DELETE", "?cas=0", "", "false"},
		{"PUT", current, stored, "true"},
		{"GET", "", "", stored}, // an unchanged policy keeps its index
		{"PUT", current, "{}", "true"},
		{"DELETE", current, "", "false"},
		{"DELETE", "", "", "true"},
		{"PUT", current, "{}", "false"},
	} {
		if got := g.ok(step.method+" /v1/traffic/web"+step.query, step.body); got != step.want {
			t.Errorf("step %d: got %s, want %s", i, got, step.want)
		}
	}
	if w := g.ask(root, "GET /v1/traffic/web", ""); w.Code != http.StatusNotFound {
		t.Errorf("after the deletion: got %d %s", w.Code, w.Body)
	}
}

func TestTrafficPolicyACLs(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/traffic/web", "{}")
	g.ok("PUT /v1/traffic/secret", "{}")
	got := g.ask(g.grant(allow(acl.Service, "web", acl.Read)), "GET /v1/traffic", "").Body.String()
	if !strings.Contains(got, "web") || strings.Contains(got, "secret") {
		t.Errorf("got %s, want only web", got)
	}
	if w := g.ask(g.grant(everythingBut(allow(acl.Service, "web", acl.Write))...), "DELETE /v1/traffic/WEB", ""); w.Code != http.StatusForbidden {
		t.Errorf("with another letter case: got %d %s", w.Code, w.Body)
	}
}

func TestShares(t *testing.T) {
	g := newGuarded(t)
	for i, address := range []string{"10.0.0.1", "10.0.0.2", "2001:db8::1"} {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": %q, "Service": {"Service": "shop", "Port": 1}}`, i, address))
	}
	g.ok("PUT /v1/traffic/shop", `{"Weights": [{"Node": "n2", "Percent": 25}]}`)
	for token, wants := range map[string][]string{
		root: {`"Share":0.375`, `"Share":0.25`, `"Tier":1,"Address":"2001:db8::1","Port":1`, "Clients that use A records never reach"},
		g.grant(allow(acl.Service, "shop", acl.Read), allow(acl.Node, "n0", acl.Read)): {`"Share":1,`, "ACLs hide some instances"},
		g.grant(allow(acl.Node, "n0", acl.Read)):                                       {`"Filtered":true,"Instances":[]`},
	} {
		for _, want := range wants {
			if got := g.ask(token, "GET /v1/shares/shop", "").Body.String(); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s in it", got, want)
			}
		}
	}
}
