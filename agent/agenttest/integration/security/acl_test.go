package security_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestAccessInACluster queries every agent of a cluster with restricted tokens, before and after
// the loss of the leader.
func TestAccessInACluster(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testAccessInACluster)
}

func testAccessInACluster(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
	leader, client := c.Leader(), c.Clients[0]
	some := integration.Grant(t, client, 1, `key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" } service "web" { policy = "write" } node_prefix "" { policy = "read" }`)
	for _, path := range []string{"/v1/kv/app/a", "/v1/kv/app/secret", "/v1/kv/other"} {
		client.Put(t, path, "content")
	}
	ask := func(a *agenttest.Agent, method, path, token string, want int, body string) error {
		status, got, err := a.Do(t.Context(), method, path+"?token="+token, strings.NewReader("content"))
		return errors.Join(err, integration.Check(status == want && strings.Contains(got, body), "%s %s at %s by %q: %d %s", method, path, a.Name, token, status, got))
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
				ask(a, http.MethodGet, "/v1/kv/other", integration.UUID(99), http.StatusForbidden, "ACL not found"),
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

// addJWTMethod creates an auth method whose tokens last five minutes. It returns a function that signs a service's JWT.
func addJWTMethod(t *testing.T, a *agenttest.Agent, method string) func(service string) string {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	a.Put(t, "/v1/acl/auth-method", fmt.Sprintf(`{"Name": %q, "Type": "jwt", "MaxTokenTTL": "5m", "Config": {"JWTValidationPubKeys": [%q], "ClaimMappings": {"sub": "name"}}}`,
		method, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	a.Put(t, "/v1/acl/binding-rule", fmt.Sprintf(`{"AuthMethod": %q, "BindType": "service", "BindName": "${value.name}"}`, method))
	return func(service string) string {
		signed, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"sub": service, "exp": time.Now().Unix() + 600}).SignedString(private)
		if err != nil {
			t.Fatal(err)
		}
		return signed
	}
}

// logInAndOut exchanges a JWT for an ACL token at an agent, uses the token there, and logs out.
func logInAndOut(t *testing.T, a *agenttest.Agent) {
	do := func(method, path, token, body string, want int) string {
		t.Helper()
		status, answer, err := a.Do(t.Context(), method, path+"?token="+token, strings.NewReader(body))
		if err != nil || status != want {
			t.Fatalf("%s %s at %s: %d %s %v", method, path, a.Name, status, answer, err)
		}
		return answer
	}
	method := "ci-" + a.Name
	proof := addJWTMethod(t, a, method)("web")
	var own struct{ SecretID string }
	if err := json.Unmarshal([]byte(do(http.MethodPost, "/v1/acl/login", "", fmt.Sprintf(`{"AuthMethod": %q, "BearerToken": %q}`, method, proof), http.StatusOK)), &own); err != nil {
		t.Fatal(err)
	}
	do(http.MethodPut, "/v1/agent/service/register", own.SecretID, `{"Name": "web"}`, http.StatusOK)
	do(http.MethodPut, "/v1/agent/service/register", own.SecretID, `{"Name": "db"}`, http.StatusForbidden)
	do(http.MethodPut, "/v1/agent/service/deregister/web", own.SecretID, "", http.StatusOK)
	do(http.MethodPost, "/v1/acl/logout", own.SecretID, "", http.StatusOK)
	agenttest.Eventually(t, "the token is worth nothing", func() error { // a client agent learns of the revocation from its servers
		status, answer, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/service/register?token="+own.SecretID, strings.NewReader(`{"Name": "web"}`))
		return errors.Join(err, integration.Check(status == http.StatusForbidden, "%d %s", status, answer))
	})
	do(http.MethodPost, "/v1/acl/logout", own.SecretID, "", http.StatusForbidden)
}

// The Kubernetes API is a real HTTPS server, so this test runs in real time.
func TestLoginFromKubernetesAtAClientAgent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	logInFromKubernetes(t, agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...).Clients[0])
}

// logInFromKubernetes exchanges a Kubernetes service account token for an ACL token. A mock
// Kubernetes API reviews the service account token.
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
		{"PUT /v1/acl/auth-method", integration.ManagementToken, fmt.Sprintf(`{"Name": "k8s", "Type": "kubernetes", "Config": {"Host": %q, "CACert": %q, "ServiceAccountJWT": "reviewer"}}`, kubernetes.URL, authority), 200, "k8s"},
		{"PUT /v1/acl/binding-rule", integration.ManagementToken, `{"AuthMethod": "k8s", "Selector": "serviceaccount.namespace==shop", "BindType": "service", "BindName": "${serviceaccount.name}"}`, 200, "k8s"},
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

// TestAgentWithoutServers calls a client agent's own endpoints after its only server has gone. The
// agent must authorize the requests from its cached ACLs, or with the recovery token, which only
// that agent knows.
func TestAgentWithoutServers(t *testing.T) { agenttest.Virtual(t, testAgentWithoutServers) }

func testAgentWithoutServers(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...)
	reader := integration.Grant(t, c.Servers[0], 1, `agent "c1" { policy = "read" }`)
	client := c.AddClient("c1", agenttest.Token(integration.ManagementToken), agenttest.HCL(`acl { enabled = true, default_policy = "deny", token_ttl = "0s"
		tokens { agent = "`+integration.ManagementToken+`", agent_recovery = "recovery" } }`))
	ask := func() {
		t.Helper()
		for _, q := range []struct {
			path, token string
			want        int
		}{
			{"/v1/agent/self", reader, http.StatusOK},
			{"/v1/agent/self", "recovery", http.StatusOK},
			{"/v1/agent/self", integration.UUID(99), http.StatusForbidden},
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
