package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// Network coordinates can be written and read back, and ?near sorts lists with the nearest node
// first.
func TestCoordinates(t *testing.T) {
	g := newGuarded(t)
	at := func(node string, x float64) string {
		return fmt.Sprintf(`{"Node":"%s","Segment":"","Coord":{"Vec":[%v,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}}`, node, x)
	}
	for i, node := range []string{"a-lost", "b-far", "c-near", "d-nearer"} {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "%s", "Address": "10.0.1.%d", "Service": {"Service": "s"}, "Check": {"Name": "c", "ServiceID": "s"}}`, node, i))
		if i > 0 {
			g.ok("PUT /v1/coordinate/update", at(strings.ToUpper(node), float64(4-i)))
		}
	}
	g.ok("PUT /v1/coordinate/update", at("nobody", 1))
	for target, want := range map[string]string{"/node/b-far": "[" + at("b-far", 3) + "]", "/node/B-Far": "[" + at("b-far", 3) + "]", "/nodes?segment=x": "[]"} {
		if got := g.ok("GET /v1/coordinate"+target, ""); got != want {
			t.Errorf("%s: %s, want %s", target, got, want)
		}
	}
	for _, node := range []string{"", "a-lost", "nobody"} {
		if w := g.ask(root, "GET /v1/coordinate/node/"+node, ""); w.Code != 404 || w.Body.Len() > 0 {
			t.Errorf("the coordinate of %q: %d %s", node, w.Code, w.Body)
		}
	}

	// names returns the names of the nodes that the response for target lists, in their order.
	names := func(target string) string {
		var list []struct{ Node any }
		if err := json.Unmarshal([]byte(g.ok("GET /v1"+target, "")), &list); err != nil {
			t.Fatal(err)
		}
		var out []string
		for _, item := range list {
			if n, ok := item.Node.(map[string]any); ok {
				item.Node = n["Node"]
			}
			out = append(out, fmt.Sprint(item.Node))
		}
		return strings.Join(out, " ")
	}
	for _, path := range []string{"/health/service/s", "/catalog/service/s", "/health/checks/s"} {
		for near, want := range map[string]string{
			"": "a-lost b-far c-near d-nearer", "b-far": "b-far c-near d-nearer a-lost", "D-NEARER": "d-nearer c-near b-far a-lost",
			"_agent": "d-nearer c-near b-far a-lost", "a-lost": "a-lost b-far c-near d-nearer", "nobody": "a-lost b-far c-near d-nearer",
		} {
			if got := names(path + "?near=" + near); got != want {
				t.Errorf("%s near %q: %s, want %s", path, near, got, want)
			}
		}
	}
	if got, want := names("/catalog/nodes?near=c-near"), "c-near b-far d-nearer n1 a-lost"; got != want {
		t.Errorf("nodes: %s, want %s", got, want)
	}
	g.ok("PUT /v1/catalog/deregister", `{"Node": "b-far"}`)
	if w := g.ask(root, "GET /v1/coordinate/node/b-far", ""); w.Code != 404 {
		t.Errorf("a node that is gone stands at %s", w.Body)
	}
	if w := g.ask(root, "PUT /v1/coordinate/update", `{"Node": "n1", "Coord": {"Vec": [1e200,0,0,0,0,0,0,0], "Height": 1}}`); w.Code != 500 || w.Body.String() != "invalid coordinate" {
		t.Errorf("a distance that is no number: %d %s", w.Code, w.Body)
	}
}

func TestRefusedCoordinates(t *testing.T) {
	m := newMocks()
	run(t, m.handler(t), []exchange{
		{request: "PUT /v1/coordinate/update", send: `{"Node": "a", "Coord": {"Vec": [1, 2]}}`, status: 500, body: "incompatible coordinate"},
		{request: "PUT /v1/coordinate/update", send: `{"Node": "a"}`, status: 400, body: "Missing Coord"},
		{request: "PUT /v1/coordinate/update", send: `{"Coord": {}}`, status: 400, body: "Missing node name"},
		{request: "PUT /v1/coordinate/update", send: `{"Node"`, status: 400, body: "Request decode failed: unexpected EOF"},
	})
	m.config.NoCoordinates = true
	run(t, m.handler(t), []exchange{
		{request: "GET /v1/coordinate/nodes", status: 401, body: "Coordinate support disabled"},
		{request: "PUT /v1/coordinate/update", status: 401, body: "Coordinate support disabled"},
	})
}
