package commands

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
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

// Each of these commands gets the same body for every request.
func TestOtherListsMentionACLFiltering(t *testing.T) {
	for line, body := range map[string]string{
		"kv get -keys":              `["a"]`,
		"kv get -recurse":           `[{"Key":"a"}]`,
		"traffic list":              `[]`,
		"traffic list -format=json": `[]`,
		"zookeeper ls":              `{"Children":[{"Path":"/a"}],"Next":""}`,
		"maint":                     `{"a":{}}`,
		"watch -type=nodes":         `[{"Node":"a"}]`,
		"watch -type=event":         `[{"ID":"a"}]`,
		"dns -format=json a.consul": `{"Answers":[{}]}`,
		"why -format=json a":        `{"Answering":1}`,
		"status -format=json":       `{"Restricted":FILTERED,"Totals":{"Services":1}}`,
		"consumers -format=json a":  `{"Redacted":FILTERED}`,
	} {
		for _, filtered := range []bool{false, true} {
			stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("X-Consul-Index", "7")
				w.Header().Set("X-Consul-Results-Filtered-By-ACLs", strconv.FormatBool(filtered))
				_, _ = io.WriteString(w, strings.ReplaceAll(body, "FILTERED", strconv.FormatBool(filtered)))
			}))
			got := runLine("", append(strings.Fields(line), "-http-addr="+stub.URL, "-token=t")...)
			stub.Close()
			if strings.Contains(got.Err, "ACLs hide some results") != filtered {
				t.Errorf("%s, filtered %v: got %+v", line, filtered, got)
			}
		}
	}
}
