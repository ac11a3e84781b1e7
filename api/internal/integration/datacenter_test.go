package integration_test

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// A route that ignored ?dc= would read or change the wrong datacenter. Every route must fail for
// an unknown one, unless docs/operations/datacenters.md lists it as an exception.
func TestEveryRouteHonorsDatacenter(t *testing.T) {
	t.Parallel()
	rejected := []string{"/v1/agent/why/", "/v1/operator/migration", "/v1/acl/explain", "/v1/internal/acl/authorize"}
	routedByBody := []string{"/v1/catalog/register", "/v1/catalog/deregister"}
	ignored := []string{"/v1/agent/", "/v1/event/list", "/v1/operator/keyring", "/v1/catalog/datacenters", "/v1/coordinate/datacenters", "/v1/acl/templated-polic"}

	a := agenttest.Start(t, agenttest.Token("root"), agenttest.HCL(`acl { enabled = true, tokens { initial_management = "root" } }`))
	for _, r := range sampleRequests(t) {
		in := func(prefixes []string) bool {
			return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(r.Pattern, p) })
		}
		want := "No path to datacenter"
		switch {
		case in(rejected):
			want = "cannot be forwarded"
		case in(routedByBody):
			r.Body = `{"Datacenter": "dc9",` + r.Body[1:]
		case r.Pattern == "/v1/acl/login":
			r.Body = `{"AuthMethod": "m", "BearerToken": "t"}`
		case in(ignored):
			continue
		}
		path, query, _ := strings.Cut(r.Target, "?")
		status, body, err := a.Do(t.Context(), r.Method, path+"?dc=dc9&"+query, strings.NewReader(cmp.Or(r.Body, "{}")))
		if status == http.StatusNotImplemented || strings.Contains(body, "Connect must be enabled") {
			continue
		}
		if err != nil || status < 400 || !strings.Contains(body, want) {
			t.Errorf("%s %s: got %d %q, %v; want %q", r.Method, r.Target, status, body, err, want)
		}
	}
}
