package agent_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
	"github.com/muster-sd/muster/catalog/acl"
)

// The secrets of a cluster that controls access: its management token, and others by number.
const management = "11111111-2222-4333-8444-000000000000"

func uuid(n int) string { return fmt.Sprintf("11111111-2222-4333-8444-%012d", n) }

// controlled are agents that deny what no rule allows, and a test that may do everything.
func controlled() []agenttest.Option {
	return []agenttest.Option{agenttest.Token(management), agenttest.HCL(`
		acl { enabled = true, default_policy = "deny", tokens { initial_management = "` + management + `", agent = "` + management + `" } }`)}
}

// grant creates a token with rules, or replaces the rules of one that is there.
func grant(t *testing.T, a *agenttest.Agent, n int, rules string) (secret string) {
	t.Helper()
	policy := acl.Policy{ID: uuid(n), Name: fmt.Sprintf("policy-%d", n), Rules: rules}
	err := a.Apply(t.Context(), management, &acl.SetPolicy{Policy: policy})
	if err != nil {
		err = errors.Join(
			a.Apply(t.Context(), management, &acl.SetPolicy{Policy: policy, Create: true}),
			a.Apply(t.Context(), management, &acl.SetToken{Create: true, Token: acl.Token{
				Accessor: uuid(n), Secret: acl.Secret(uuid(n)), Grants: acl.Grants{Policies: []acl.Link{{ID: uuid(n)}}},
			}}))
	}
	if err != nil {
		t.Fatal(err)
	}
	return uuid(n)
}

// TestAccessInACluster asks every agent of a cluster with tokens that may see a part, and
// again after the leader has gone.
func TestAccessInACluster(t *testing.T) {
	parallel.Long(t)
	agenttest.Virtual(t, testAccessInACluster)
}

func testAccessInACluster(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1, controlled()...)
	leader, client := c.Leader(), c.Clients[0]
	some := grant(t, client, 1, `key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" } service "web" { policy = "write" } node_prefix "" { policy = "read" }`)
	for _, path := range []string{"/v1/kv/app/a", "/v1/kv/app/secret", "/v1/kv/other"} {
		client.Put(t, path, "content")
	}
	ask := func(a *agenttest.Agent, method, path, token string, want int, body string) error {
		status, got, err := a.Do(t.Context(), method, path+"?token="+token, strings.NewReader("content"))
		return errors.Join(err, check(status == want && strings.Contains(got, body), "%s %s at %s by %q: %d %s", method, path, a.Name, token, status, got))
	}
	all := func() error {
		var errs []error
		for _, a := range c.Agents() {
			if !a.Running() {
				continue
			}
			errs = append(errs,
				ask(a, http.MethodGet, "/v1/kv/app/a", some, http.StatusOK, "app/a"),
				ask(a, http.MethodGet, "/v1/kv/app/secret", some, http.StatusForbidden, `lacks permission 'key:read' on "app/secret"`),
				ask(a, http.MethodGet, "/v1/kv/other", "anonymous", http.StatusForbidden, "anonymous token lacks permission"),
				ask(a, http.MethodGet, "/v1/kv/other", uuid(99), http.StatusForbidden, "ACL not found"),
				ask(a, http.MethodPut, "/v1/kv/app/b", some, http.StatusOK, "true"),
				ask(a, http.MethodPut, "/v1/kv/other", some, http.StatusForbidden, `lacks permission 'key:write' on "other"`),
				ask(a, http.MethodGet, "/v1/catalog/nodes", some, http.StatusOK, a.Name),
				ask(a, http.MethodGet, "/v1/catalog/nodes", "anonymous", http.StatusOK, "[]"))
		}
		return errors.Join(errs...)
	}
	if err := all(); err != nil {
		t.Error(err)
	}
	for _, a := range []*agenttest.Agent{leader, c.Followers()[0], client} {
		logInAndOut(t, a)
	}
	if err := leader.Stop(); err != nil {
		t.Error(err)
	}
	c.Eventually("tokens count as before with another leader", all)
}

// logInAndOut gets a token for a JWT at an agent, uses it there, and gives it back.
func logInAndOut(t *testing.T, a *agenttest.Agent) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	do := func(method, path, token, body string, want int) string {
		t.Helper()
		status, answer, err := a.Do(t.Context(), method, path+"?token="+token, strings.NewReader(body))
		if err != nil || status != want {
			t.Fatalf("%s %s at %s: %d %s %v", method, path, a.Name, status, answer, err)
		}
		return answer
	}
	method := "ci-" + a.Name
	do(http.MethodPut, "/v1/acl/auth-method", management, fmt.Sprintf(`{"Name": %q, "Type": "jwt", "Config": {"JWTValidationPubKeys": [%q], "ClaimMappings": {"sub": "name"}}}`,
		method, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), http.StatusOK)
	do(http.MethodPut, "/v1/acl/binding-rule", management, fmt.Sprintf(`{"AuthMethod": %q, "BindType": "service", "BindName": "${value.name}"}`, method), http.StatusOK)
	proof, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"sub": "web", "exp": time.Now().Unix() + 600}).SignedString(private)
	if err != nil {
		t.Fatal(err)
	}
	var own struct{ SecretID string }
	if err := json.Unmarshal([]byte(do(http.MethodPost, "/v1/acl/login", "", fmt.Sprintf(`{"AuthMethod": %q, "BearerToken": %q}`, method, proof), http.StatusOK)), &own); err != nil {
		t.Fatal(err)
	}
	do(http.MethodPut, "/v1/agent/service/register", own.SecretID, `{"Name": "web"}`, http.StatusOK)
	do(http.MethodPut, "/v1/agent/service/register", own.SecretID, `{"Name": "db"}`, http.StatusForbidden)
	do(http.MethodPut, "/v1/agent/service/deregister/web", own.SecretID, "", http.StatusOK)
	do(http.MethodPost, "/v1/acl/logout", own.SecretID, "", http.StatusOK)
	agenttest.Eventually(t, "the token is worth nothing", func() error { // a client agent is told by its servers
		status, answer, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/service/register?token="+own.SecretID, strings.NewReader(`{"Name": "web"}`))
		return errors.Join(err, check(status == http.StatusForbidden, "%d %s", status, answer))
	})
	do(http.MethodPost, "/v1/acl/logout", own.SecretID, "", http.StatusForbidden)
}

// The Kubernetes API is a real HTTPS server, so this test runs in real time.
func TestLoginFromKubernetesAtAClientAgent(t *testing.T) {
	parallel.Long(t)
	t.Parallel()
	logInFromKubernetes(t, agenttest.StartCluster(t, 1, 1, controlled()...).Clients[0])
}

// logInFromKubernetes gets a token for that of a service account, which the API of Kubernetes
// reviews.
func logInFromKubernetes(t *testing.T, a *agenttest.Agent) {
	kubernetes := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review struct{ Spec struct{ Token string } }
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil || r.Header.Get("Authorization") != "Bearer reviewer" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"status": {"authenticated": %t, "user": {"username": "system:serviceaccount:shop:web"}}}`, review.Spec.Token == "pod")
	}))
	defer kubernetes.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: kubernetes.Certificate().Raw})
	for _, c := range []struct {
		request, token, body string
		status               int
		answer               string
	}{
		{"PUT /v1/acl/auth-method", management, fmt.Sprintf(`{"Name": "k8s", "Type": "kubernetes", "Config": {"Host": %q, "CACert": %q, "ServiceAccountJWT": "reviewer"}}`, kubernetes.URL, authority), 200, "k8s"},
		{"PUT /v1/acl/binding-rule", management, `{"AuthMethod": "k8s", "Selector": "serviceaccount.namespace==shop", "BindType": "service", "BindName": "${serviceaccount.name}"}`, 200, "k8s"},
		{"POST /v1/acl/login", "", `{"AuthMethod": "k8s", "BearerToken": "pod"}`, 200, `"ServiceIdentities":[{"ServiceName":"web"}]`},
		{"POST /v1/acl/login", "", `{"AuthMethod": "k8s", "BearerToken": "gone"}`, 500, "rejected the token"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		status, answer, err := a.Do(t.Context(), method, path+"?token="+c.token, strings.NewReader(c.body))
		if err != nil || status != c.status || !strings.Contains(answer, c.answer) {
			t.Errorf("%s %s: got %d %s %v, want %d %s", c.request, c.body, status, answer, err, c.status, c.answer)
		}
	}
}

// TestWhatWasSeenIsGone has readers wait at every agent, and DNS keep its answers. Then their
// permissions end in three ways. Each reader is told at once, though nothing that he asked for has
// changed.
func TestWhatWasSeenIsGone(t *testing.T) { agenttest.Virtual(t, testWhatWasSeenIsGone) }

func testWhatWasSeenIsGone(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1, controlled()...)
	agents := []*agenttest.Agent{c.Leader(), c.Followers()[0], c.Clients[0]}
	const rules = `key "a" { policy = "read" } service "web" { policy = "read" } node_prefix "" { policy = "read" }`
	secrets := []string{grant(t, c.Leader(), 1, rules), grant(t, c.Leader(), 2, rules)}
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
		return check(waiting >= 6, "%d readers wait", waiting)
	})
	grant(t, c.Leader(), 2, `node_prefix "" { policy = "read" }`)
	if err := c.Leader().Apply(t.Context(), management, &acl.DeleteToken{Accessor: uuid(1)}); err != nil {
		t.Fatal(err)
	}
	readers.Wait()
	t.Logf("all were told after %v", time.Since(began))
	for _, a := range agents {
		c.Eventually("DNS names the service no more", func() error { return found(a, "web", false) })
	}
}

// found checks whether DNS at an agent names a service.
func found(a *agenttest.Agent, service string, want bool) error {
	answer, err := a.Exchange("udp", new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV))
	if err != nil {
		return err
	}
	return check(len(answer.Answer) > 0 == want, "DNS at %s answers %v", a.Name, answer)
}

// TestRegistrationsNeedATokenOfTheirOwn registers services at a client agent whose own token
// can write the node, and nothing else.
func TestRegistrationsNeedATokenOfTheirOwn(t *testing.T) {
	agenttest.Virtual(t, testRegistrationsNeedATokenOfTheirOwn)
}

func testRegistrationsNeedATokenOfTheirOwn(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0, controlled()...)
	server := c.Servers[0]
	agent := grant(t, server, 1, `node "c1" { policy = "write" } service_prefix "" { policy = "read" }`)
	files := grant(t, server, 2, `service "filed" { policy = "write" }`)
	own := grant(t, server, 3, `service "own" { policy = "write" }`)
	client := c.AddClient("c1", agenttest.Token(management), agenttest.HCL(fmt.Sprintf(`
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
			return check(len(detail.Services) == len(want), "the services are %v, want %v", detail.Services, want)
		}
	}
	c.Eventually("what has a token is in the catalog", services("filed", "own"))
	grant(t, server, 2, `service "filed" { policy = "write" } service "denied" { policy = "write" }`)
	if err := client.SetToken("config_file_service_registration", files); err != nil {
		t.Fatal(err)
	}
	c.Eventually("the rest follows", services("filed", "own", "denied"))
}

// TestBootstrap creates the first token, and another one after an operator allowed it on the
// disk of the leader.
func TestBootstrap(t *testing.T) { agenttest.Virtual(t, testBootstrap) }

func testBootstrap(t *testing.T) {
	folder := t.TempDir()
	a := agenttest.Start(t, agenttest.OnDisk(folder), agenttest.HCL(`acl { enabled = true }`))
	bootstrap := func(n int) error {
		return a.Apply(t.Context(), "", &acl.Bootstrap{Token: acl.ManagementToken(uuid(n), acl.Secret(uuid(n)), "", 1), Reset: 1})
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
	if err := a.Apply(t.Context(), uuid(2), &acl.DeleteToken{Accessor: uuid(1)}); err != nil {
		t.Error(err)
	}
}

// TestAgentWithoutServers asks a client agent about itself when its only server has gone. It
// goes by what it knew, and the recovery token is known to it alone.
func TestAgentWithoutServers(t *testing.T) { agenttest.Virtual(t, testAgentWithoutServers) }

func testAgentWithoutServers(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0, controlled()...)
	reader := grant(t, c.Servers[0], 1, `agent "c1" { policy = "read" }`)
	client := c.AddClient("c1", agenttest.Token(management), agenttest.HCL(`acl { enabled = true, default_policy = "deny", token_ttl = "0s"
		tokens { agent = "`+management+`", agent_recovery = "recovery" } }`))
	ask := func() {
		t.Helper()
		for _, q := range []struct {
			path, token string
			want        int
		}{
			{"/v1/agent/self", reader, http.StatusOK},
			{"/v1/agent/self", "recovery", http.StatusOK},
			{"/v1/agent/self", uuid(99), http.StatusForbidden},
			{"/v1/agent/self", "anonymous", http.StatusForbidden},
			{"/v1/kv/a", "recovery", http.StatusForbidden},
		} {
			if status, body, err := client.Do(t.Context(), http.MethodGet, q.path+"?token="+q.token, nil); err != nil || status != q.want {
				t.Errorf("%s by %q: %d %s, want %d (%v)", q.path, q.token, status, body, q.want, err)
			}
		}
	}
	ask()
	if err := c.Servers[0].Stop(); err != nil {
		t.Error(err)
	}
	ask()
}
