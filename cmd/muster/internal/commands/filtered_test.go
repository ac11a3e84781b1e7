package commands

import (
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

func TestListsMentionACLFiltering(t *testing.T) {
	deny := http.Header{"X-Consul-Default-Acl-Policy": {"deny"}}
	filtered := http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}
	for _, list := range []struct{ line, request, empty, some string }{
		{"members", "GET /v1/agent/members?segment=_all", "[]", `[{"Name":"a"}]`},
		{"catalog nodes", "GET /v1/catalog/nodes", "[]", `[{"Node":"a"}]`},
		{"catalog nodes -service=a", "GET /v1/catalog/service/a", "[]", `[{"Node":"a"}]`},
		{"catalog instances a", "GET /v1/health/service/a", "[]", `[{"Node":{"Node":"a"},"Service":{"ID":"a"}}]`},
		{"catalog services -format=json", "GET /v1/catalog/services", "{}", `{"a":[]}`},
	} {
		for _, c := range []struct {
			token    string
			response clitest.Response
			want     string
		}{
			{"", clitest.Response{Header: deny, Body: list.empty}, "ACLs may hide results: the request had no token"},
			{"t", clitest.Response{Header: filtered, Body: list.some}, "ACLs hide some results"},
			{"", clitest.Response{Header: deny, Body: list.some}, ""},
			{"t", clitest.Response{Header: deny, Body: list.empty}, ""},
			{"", clitest.Response{Body: list.empty}, ""},
		} {
			stub := clitest.NewAgent(t, map[string]clitest.Response{list.request: c.response})
			got := runLine("", append(strings.Fields(list.line), "-http-addr="+stub.Address(), "-token="+c.token)...)
			if !strings.Contains(got.Err, c.want) || strings.Contains(got.Err, "ACLs") != (c.want != "") || strings.Contains(got.Out, "ACLs") {
				t.Errorf("%s with token %q and %+v: got %+v, want %q on standard error", list.line, c.token, c.response, got, c.want)
			}
		}
	}
}
