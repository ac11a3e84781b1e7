package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestPick uses ?pick to select among instances with different weights and statuses.
func TestPick(t *testing.T) {
	g := newGuarded(t)
	register := func(service, id, status string, passing, warning int) {
		t.Helper()
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n-%[1]s", "Address": "10.8.0.1", "Service": {"ID": "%[1]s", "Service": "%[2]s", "Weights": {"Passing": %[4]d, "Warning": %[5]d}},
			"Check": {"CheckID": "up", "ServiceID": "%[1]s", "Status": "%[3]s"}}`, id, service, status, passing, warning))
	}
	register("shop", "light", "passing", 1, 1)
	register("shop", "heavy", "passing", 10000, 1)
	register("shop", "drained", "warning", 1, 0)
	register("shop", "slow", "warning", 60000, 1)
	register("shop", "down", "critical", 10000, 1)
	register("idle", "idle-1", "warning", 1, 0)
	register("idle", "idle-2", "warning", 1, 0)
	register("bad", "bad-1", "critical", 1, 1)
	g.query(`{"Name": "any", "Service": {"Service": "shop"}}`)
	g.query(`{"Name": "near", "Service": {"Service": "shop", "Near": "n-light"}}`)
	g.query(`{"Name": "forgiving", "Service": {"Service": "bad", "IgnoreCheckIDs": ["up"]}}`)
	// of sends a request, and returns the IDs of the instances in the response.
	of := func(request string) []string {
		t.Helper()
		type entry struct{ Service struct{ ID string } }
		var list []entry
		text := g.ok(request, "")
		if strings.HasPrefix(text, "{") {
			var found struct{ Nodes []entry }
			if err := json.Unmarshal([]byte(text), &found); err != nil {
				t.Fatal(err)
			}
			list = found.Nodes
		} else if err := json.Unmarshal([]byte(text), &list); err != nil {
			t.Fatal(err)
		}
		ids := []string{}
		for _, e := range list {
			ids = append(ids, e.Service.ID)
		}
		return ids
	}
	for _, c := range []struct{ request, want string }{
		{"GET /v1/health/service/shop?pick=9", "heavy light slow"},
		{"GET /v1/health/service/shop?pick=9&passing", "heavy light"},
		{"GET /v1/health/service/shop?pick=9&filter=Service.ID+!=+heavy", "light slow"},
		{"GET /v1/health/service/shop?pick=9&filter=Service.ID+==+drained", "drained"},
		{"GET /v1/health/service/idle?pick=9", "idle-1 idle-2"},
		{"GET /v1/health/service/bad?pick=9", ""},
		{"GET /v1/health/service/nobody?pick=9", ""},
		{"GET /v1/query/any/execute?pick=9", "heavy light slow"},
		{"GET /v1/query/near/execute?pick=9&limit=1", "light"},
		{"GET /v1/query/forgiving/execute?pick=9", "bad-1"},
	} {
		ids := of(c.request)
		slices.Sort(ids)
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", c.request, got, c.want)
		}
	}
	for _, request := range []string{"GET /v1/health/service/shop?pick=1", "GET /v1/query/any/execute?pick=1", "GET /v1/query/any/execute?pick=2&limit=1"} {
		heavy := 0
		for range 40 {
			ids := of(request)
			if len(ids) != 1 {
				t.Fatalf("%s: got %v", request, ids)
			}
			if ids[0] == "heavy" {
				heavy++
			}
		}
		if heavy < 20 { // another instance is picked only once in 5,000 times
			t.Errorf("%s: got the heavy one %d times out of 40", request, heavy)
		}
	}
	seen := map[string]bool{}
	for range 60 {
		seen[of("GET /v1/health/service/idle?pick=1&cached")[0]] = true
	}
	if len(seen) != 2 {
		t.Errorf("60 draws from two equal ones found only %v", seen)
	}
	for _, c := range []struct{ parameters, want string }{
		{"pick", `Invalid value "" for ?pick: it must be a positive integer`},
		{"pick=0", `Invalid value "0" for ?pick: it must be a positive integer`},
		{"pick=some", `Invalid value "some" for ?pick: it must be a positive integer`},
		{"pick=1&index=7", "Cannot specify ?pick with ?index: a random selection does not support blocking queries"},
	} {
		for _, path := range []string{"/v1/health/service/shop?", "/v1/query/any/execute?"} {
			if w := g.ask(root, "GET "+path+c.parameters, ""); w.Code != 400 || w.Body.String() != c.want {
				t.Errorf("%s%s: got %d %s", path, c.parameters, w.Code, w.Body)
			}
		}
	}
}
