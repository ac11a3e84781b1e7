package api

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
)

const routeList = "testdata/routes.jsonl"

var updateRoutes = flag.Bool("update", false, "rewrite "+routeList)

// listedRoute is one line of the file that routeList names.
type listedRoute struct {
	Method, Pattern     string
	ACL                 string `json:",omitempty"`
	Cached, Unsupported bool   `json:",omitempty"`
	Samples             []sampleRequest
}

type sampleRequest struct {
	Target string
	Body   string `json:",omitempty"`
}

// The tests in internal/integration cannot read the route table, so they rely on this list.
func TestReferenceRouteListIsCurrent(t *testing.T) {
	var want bytes.Buffer
	encoder := json.NewEncoder(&want)
	encoder.SetEscapeHTML(false)
	for _, r := range listRoutes(t) {
		if err := encoder.Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	if *updateRoutes {
		if err := os.WriteFile(routeList, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(routeList); err != nil || !bytes.Equal(got, want.Bytes()) {
		t.Errorf("%s differs from the route table (read error: %v); run make docs", routeList, err)
	}
}

// listRoutes returns every method of every route, each with at least one well-formed request.
func listRoutes(t *testing.T) []listedRoute {
	h, samples := newGuarded(t).http, map[string][]sampleRequest{}
	for _, line := range askedRoutes() {
		method, target, _ := strings.Cut(line.request, " ")
		path, _, _ := strings.Cut(target, "?")
		rt, _ := h.match(path)
		samples[method+rt.pattern] = append(samples[method+rt.pattern], sampleRequest{target, line.body})
	}
	var out []listedRoute
	for _, rt := range routes() {
		unsupported := slices.ContainsFunc(mesh(), func(m route) bool { return m.pattern == rt.pattern })
		for _, v := range rt.verbs {
			r := listedRoute{v.method, rt.pattern, describeACL(v.rule), rt.caching != cacheNone, unsupported, samples[v.method+rt.pattern]}
			if r.Samples == nil {
				r.Samples = []sampleRequest{{Target: strings.ReplaceAll(rt.pattern, "*", "x")}}
			}
			out = append(out, r)
		}
	}
	return out
}

func describeACL(r aclRule) string {
	if r.decidedBy == deciderNone {
		return "none"
	}
	if r.decidedBy != deciderRoute {
		return ""
	}
	m := newMocks()
	m.local.checks = func() []*health.Check { return []*health.Check{{ID: "service-check", ServiceID: "web"}} }
	c := &call{h: &Handler{Local: &m.local}}
	resource, _, _ := r.subject(c)
	text := fmt.Sprintf("`%s:%s`", resource, r.access)
	c.rest = "service-check"
	if other, _, _ := r.subject(c); other != resource {
		return fmt.Sprintf("`%s:%s` for a service check, otherwise %s", other, r.access, text)
	}
	return text
}
