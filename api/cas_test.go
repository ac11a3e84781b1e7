package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// Like a leader of release 0.17, the store of a guarded agent ignores a command's condition. Only
// the agent's own comparison can therefore refuse these requests.
func TestAgentComparesCASItself(t *testing.T) {
	g := newGuarded(t)
	g.must(&health.SetDrain{Target: health.DrainTarget{Node: "n1", Service: "db", ServiceID: "db-1"}, Force: true})
	g.must(&health.SetDrain{Target: health.DrainTarget{Node: "n1", Service: "web", ServiceID: "web-1"}, Force: true})
	current := g.index
	webOnly := g.grant(acl.Rule{Resource: acl.Node, Name: "n1", Access: acl.Read}, acl.Rule{Resource: acl.Service, Name: "web", Access: acl.Write})
	const endWeb = "DELETE /v1/drains?service=web&id=web-1&cas="
	for _, c := range []struct{ name, token, request, body, advice string }{
		{"changed drain", root, endWeb + "1", "", "GET /v1/drains"},
		{"changed drain beside a hidden one", webOnly, endWeb + "1", "", "GET /v1/drains"},
		{"ended drain", root, "PUT /v1/drains?cas=1", `{"Node":"n1","Force":true}`, "GET /v1/drains"},
		{"policy", root, "PUT /v1/acl/policy/" + someID + "?cas=1", `{"Name":"some"}`, "Read it again"},
		{"role", root, "PUT /v1/acl/role/" + someID + "?cas=1", `{"Name":"some"}`, "Read it again"},
		{"token", root, "PUT /v1/acl/token/" + someID + "?cas=1", `{}`, "Read it again"},
	} {
		before := g.index
		got := g.ask(c.token, c.request, c.body)
		if got.Code != http.StatusPreconditionFailed || !strings.Contains(got.Body.String(), c.advice) || g.index != before {
			t.Errorf("%s: got %d %s after %d writes, want 412 with %q and no write", c.name, got.Code, got.Body, g.index-before, c.advice)
		}
	}
	g.ok(fmt.Sprint(endWeb, current), "")
}
