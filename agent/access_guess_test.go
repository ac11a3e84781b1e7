package agent_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/catalog/acl"
)

// TestNobodyLearnsWhatExists asks about tokens, policies and roles that are there and others that are
// not, without the permission to see them. It also comes with secrets that were never valid, that have
// expired and that were deleted. The answers must not differ.
func TestNobodyLearnsWhatExists(t *testing.T) { agenttest.Virtual(t, testNobodyLearnsWhatExists) }

func testNobodyLearnsWhatExists(t *testing.T) {
	a := agenttest.Start(t, controlled()...)
	reader := grant(t, a, 1, `key_prefix "" { policy = "read" }`)
	grant(t, a, 5, ``) // whom the reader asks about
	role := acl.Role{ID: uuid(5), Name: "role-5"}
	if err := a.Apply(t.Context(), management, &acl.SetRole{Role: role, Create: true}); err != nil {
		t.Fatal(err)
	}
	ask := func(request, token, body string) string {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		status, answer, err := a.Do(t.Context(), method, path+separator+"token="+token, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(status, " ", answer)
	}
	for _, request := range []string{
		"GET /v1/acl/token/%s", "GET /v1/acl/token/%s?expanded", "PUT /v1/acl/token/%s", "PUT /v1/acl/token/%s/clone", "DELETE /v1/acl/token/%s",
		"GET /v1/acl/policy/%s", "PUT /v1/acl/policy/%s", "DELETE /v1/acl/policy/%s",
		"GET /v1/acl/role/%s", "PUT /v1/acl/role/%s", "DELETE /v1/acl/role/%s",
		"GET /v1/acl/explain?resource=operator&access=read&accessor=%s", "GET /v1/acl/tokens?policy=%s",
	} {
		for _, token := range []string{reader, "anonymous"} {
			body := `{"Name": "x"}`
			if strings.Contains(request, "/token/") {
				body = `{"Description": "x"}`
			}
			there, missing := ask(fmt.Sprintf(request, uuid(5)), token, body), ask(fmt.Sprintf(request, uuid(7)), token, body)
			if there != missing || !strings.HasPrefix(there, "403 ") && there != "200 []" {
				t.Errorf("%s by %s: %s, and for what does not exist: %s", request, token, there, missing)
			}
		}
	}

	deleted := grant(t, a, 2, ``)
	expired := uuid(3)
	for _, cmd := range []any{
		&acl.DeleteToken{Accessor: uuid(2)},
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(3), Secret: acl.Secret(expired), CreatedAt: time.Now().Add(-time.Hour).UnixNano(), ExpiresAt: time.Now().Add(-time.Minute).UnixNano()}},
	} {
		if err := a.Apply(t.Context(), management, cmd); err != nil {
			t.Fatal(err)
		}
	}
	for _, request := range []string{"GET /v1/kv/a", "PUT /v1/kv/a", "GET /v1/catalog/nodes", "GET /v1/agent/self", "GET /v1/acl/token/self", "POST /v1/acl/logout", "GET /v1/acl/explain?resource=operator&access=read"} {
		want := ask(request, uuid(98), "")
		if !strings.HasPrefix(want, fmt.Sprint(http.StatusForbidden)) {
			t.Errorf("%s with an unknown token: %s", request, want)
		}
		for what, secret := range map[string]string{
			"deleted": deleted, "expired": expired, "malformed": "x", "nearly right": reader[:len(reader)-1] + "9", "a part of a right": reader[:8], "an accessor": "11111111-2222-4333-8444-00000000000A",
		} {
			if got := ask(request, secret, ""); got != want {
				t.Errorf("%s with a token that is %s: %s, want %s", request, what, got, want)
			}
		}
	}
}
