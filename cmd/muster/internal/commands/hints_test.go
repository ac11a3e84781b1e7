package commands

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestErrorHints(t *testing.T) {
	const secret = "11111111-0000-4000-8000-000000000001"
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"PUT /v1/acl/bootstrap":                 {Status: 500, Body: "ACL support disabled"},
		"PUT /v1/acl/token":                     {Status: 500, Body: "Local tokens are disabled"},
		"GET /v1/operator/keyring":              {Status: 403, Body: "Permission denied: anonymous token lacks permission"},
		"PUT /v1/agent/force-leave/a.dc2?wan=1": {},
		"GET /v1/agent/members?wan=1":           {Body: `[{"Name":"a.dc2","Status":1}]`},
	})
	closing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer closing.Close()
	t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
	for _, test := range []struct{ line, want string }{
		{"acl bootstrap", "Bootstrap ACLs in the primary"},
		{"acl token create -local -policy-name=p", "acl.enable_token_replication"},
		{"keyring -list", "requires a global token"},
		{"force-leave -wan a.dc2", "about 40 seconds"},
		{"members -http-addr=" + closing.URL, "auto_encrypt"},
		{"members -token-file=" + secret, "looks like a secret"},
		{"migrate consul -from=" + stub.Address() + " -from-token-file=" + secret, "looks like a secret"},
	} {
		if got := runLine("", strings.Fields(test.line)...).Err; !strings.Contains(got, test.want) || strings.Contains(got, secret) {
			t.Errorf("%s: got %q, want %q and no secret", test.line, got, test.want)
		}
	}
}
