package agent_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
)

// TestWhatWasSeenIsGone starts blocking queries at every agent and lets DNS cache its results. It
// then withdraws the token's permissions in three ways. Each query must return at once, although
// its data has not changed.
func TestWhatWasSeenIsGone(t *testing.T) { agenttest.Virtual(t, testWhatWasSeenIsGone) }

func testWhatWasSeenIsGone(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
	agents := []*agenttest.Agent{c.Leader(), c.Followers()[0], c.Clients[0]}
	const rules = `key "a" { policy = "read" } service "web" { policy = "read" } node_prefix "" { policy = "read" }`
	secrets := []string{integration.Grant(t, c.Leader(), 1, rules), integration.Grant(t, c.Leader(), 2, rules)}
	c.Leader().Put(t, "/v1/kv/a", "seen")
	c.Leader().Put(t, "/v1/agent/service/register", `{"Name": "web"}`)
	for _, a := range agents {
		if err := a.SetToken("dns", secrets[1]); err != nil {
			t.Fatal(err)
		}
		c.Eventually("DNS names the service", func() error { return found(a, "web", true) })
	}
	indexes := map[*agenttest.Agent]uint64{}
	for _, a := range agents {
		var entries []struct{ ModifyIndex uint64 }
		if err := a.GetJSON(t.Context(), "/v1/kv/a", &entries); err != nil {
			t.Fatal(err)
		}
		indexes[a] = entries[0].ModifyIndex
	}
	var readers sync.WaitGroup
	began := time.Now()
	for _, a := range agents {
		for _, secret := range secrets {
			readers.Go(func() {
				status, body, err := a.Do(t.Context(), http.MethodGet, fmt.Sprintf("/v1/kv/a?wait=5m&index=%d&token=%s", indexes[a], secret), nil)
				if err != nil || status != http.StatusForbidden {
					t.Errorf("who waited at %s was told %d %s, %v", a.Name, status, body, err)
				}
			})
		}
	}
	c.Eventually("all wait", func() error {
		waiting := 0
		for _, s := range c.Servers {
			waiting += s.Waiting()
		}
		return integration.Check(waiting >= 6, "%d readers wait", waiting)
	})
	integration.Grant(t, c.Leader(), 2, `node_prefix "" { policy = "read" }`)
	if err := c.Leader().Apply(t.Context(), integration.ManagementToken, &acl.DeleteToken{Accessor: integration.UUID(1)}); err != nil {
		t.Fatal(err)
	}
	readers.Wait()
	t.Logf("all were told after %v", time.Since(began))
	for _, a := range agents {
		c.Eventually("DNS names the service no more", func() error { return found(a, "web", false) })
	}
}

// found checks whether an agent's DNS returns an instance of the service. It returns an error if
// the result differs from want.
func found(a *agenttest.Agent, service string, want bool) error {
	answer, err := a.Exchange("udp", new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV))
	if err != nil {
		return err
	}
	return integration.Check(len(answer.Answer) > 0 == want, "DNS at %s answers %v", a.Name, answer)
}

// TestRegistrationsNeedATokenOfTheirOwn registers services at a client agent whose own token
// can write the node, and nothing else.
func TestRegistrationsNeedATokenOfTheirOwn(t *testing.T) {
	agenttest.Virtual(t, testRegistrationsNeedATokenOfTheirOwn)
}

func testRegistrationsNeedATokenOfTheirOwn(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...)
	server := c.Servers[0]
	agent := integration.Grant(t, server, 1, `node "c1" { policy = "write" } service_prefix "" { policy = "read" }`)
	files := integration.Grant(t, server, 2, `service "filed" { policy = "write" }`)
	own := integration.Grant(t, server, 3, `service "own" { policy = "write" }`)
	client := c.AddClient("c1", agenttest.Token(integration.ManagementToken), agenttest.HCL(fmt.Sprintf(`
		acl { enabled = true, default_policy = "deny", tokens { agent = %q, config_file_service_registration = %q } }
		services = [{ name = "filed" }, { name = "own", token = %q }, { name = "denied" }]`, agent, files, own)))
	services := func(want ...string) func() error {
		return func() error {
			var detail struct{ Services map[string]any }
			if err := server.GetJSON(t.Context(), "/v1/catalog/node/c1", &detail); err != nil {
				return err
			}
			for _, name := range want {
				if detail.Services[name] == nil {
					return fmt.Errorf("%s is missing in %v", name, detail.Services)
				}
			}
			return integration.Check(len(detail.Services) == len(want), "the services are %v, want %v", detail.Services, want)
		}
	}
	c.Eventually("what has a token is in the catalog", services("filed", "own"))
	integration.Grant(t, server, 2, `service "filed" { policy = "write" } service "denied" { policy = "write" }`)
	if err := client.SetToken("config_file_service_registration", files); err != nil {
		t.Fatal(err)
	}
	c.Eventually("the rest follows", services("filed", "own", "denied"))
}

// TestBootstrap creates the first management token, and a second one after an operator has written
// the reset file on the leader's disk.
func TestBootstrap(t *testing.T) { agenttest.Virtual(t, testBootstrap) }

func testBootstrap(t *testing.T) {
	folder := t.TempDir()
	a := agenttest.Start(t, agenttest.OnDisk(folder), agenttest.HCL(`acl { enabled = true }`))
	bootstrap := func(n int) error {
		return a.Apply(t.Context(), "", &acl.Bootstrap{Token: acl.ManagementToken(integration.UUID(n), acl.Secret(integration.UUID(n)), "", 1), Reset: 1})
	}
	agenttest.Eventually(t, "the first token is created", func() error { return bootstrap(1) })
	err := bootstrap(2)
	_, text, _ := strings.Cut(fmt.Sprint(err), "(reset index: ")
	index, _, ok := strings.Cut(text, ")")
	if !ok {
		t.Fatalf("a second one: %v", err)
	}
	file := filepath.Join(folder, "acl-bootstrap-reset")
	for _, c := range []struct {
		content string
		works   bool
	}{{"7" + index, false}, {index + "\n", true}} {
		if err := os.WriteFile(file, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		err := bootstrap(2)
		if _, missing := os.Stat(file); (err == nil) != c.works || (missing != nil) != c.works {
			t.Errorf("with %q in the file: %v; the file: %v", c.content, err, missing)
		}
	}
	if err := a.Apply(t.Context(), integration.UUID(2), &acl.DeleteToken{Accessor: integration.UUID(1)}); err != nil {
		t.Error(err)
	}
}

// TestNobodyLearnsWhatExists requests existing and missing tokens, policies and roles without the
// permission to read them. It also sends secrets that were never valid, have expired or were
// deleted. The responses must not reveal which case applies.
func TestNobodyLearnsWhatExists(t *testing.T) { agenttest.Virtual(t, testNobodyLearnsWhatExists) }

func testNobodyLearnsWhatExists(t *testing.T) {
	a := agenttest.Start(t, integration.DefaultDeny()...)
	reader := integration.Grant(t, a, 1, `key_prefix "" { policy = "read" }`)
	// Create the objects that the unauthorized client later asks about. Apply the command directly,
	// because the HTTP API would give the policy a random ID.
	policy := acl.Policy{ID: integration.UUID(5), Name: "policy-5"}
	if err := a.Apply(t.Context(), integration.ManagementToken, &acl.SetPolicy{Policy: policy, Create: true}); err != nil {
		t.Fatal(err)
	}
	linked := acl.Token{Accessor: integration.UUID(5), Secret: acl.Secret(integration.UUID(5)), Grants: acl.Grants{Policies: []acl.Link{{ID: policy.ID}}}}
	if err := a.Apply(t.Context(), integration.ManagementToken, &acl.SetToken{Token: linked, Create: true}); err != nil {
		t.Fatal(err)
	}
	role := acl.Role{ID: integration.UUID(5), Name: "role-5"}
	if err := a.Apply(t.Context(), integration.ManagementToken, &acl.SetRole{Role: role, Create: true}); err != nil {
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
			there, missing := ask(fmt.Sprintf(request, integration.UUID(5)), token, body), ask(fmt.Sprintf(request, integration.UUID(7)), token, body)
			if there != missing || !strings.HasPrefix(there, "403 ") && there != "200 []" {
				t.Errorf("%s by %s: %s, and for what does not exist: %s", request, token, there, missing)
			}
		}
	}

	deleted := integration.Grant(t, a, 2, ``)
	expired := integration.UUID(3)
	for _, cmd := range []any{
		&acl.DeleteToken{Accessor: integration.UUID(2)},
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: integration.UUID(3), Secret: acl.Secret(expired), CreatedAt: time.Now().Add(-time.Hour).UnixNano(), ExpiresAt: time.Now().Add(-time.Minute).UnixNano()}},
	} {
		if err := a.Apply(t.Context(), integration.ManagementToken, cmd); err != nil {
			t.Fatal(err)
		}
	}
	for _, request := range []string{"GET /v1/kv/a", "PUT /v1/kv/a", "GET /v1/catalog/nodes", "GET /v1/agent/self", "GET /v1/acl/token/self", "POST /v1/acl/logout", "GET /v1/acl/explain?resource=operator&access=read"} {
		want := ask(request, integration.UUID(98), "")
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
