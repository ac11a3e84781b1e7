package ui_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func withUI() agenttest.Option { return agenttest.HCL(`ui_config { enabled = true }`) }

// faultySite is a proxy for an agent that can replace the agent's responses.
type faultySite struct {
	*httptest.Server
	proxy   http.Handler
	handler atomic.Pointer[http.HandlerFunc]
}

func newFaultySite(t *testing.T, a *agenttest.Agent) *faultySite {
	s := &faultySite{proxy: proxyTo(a)}
	s.repair()
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*s.handler.Load())(w, r) }))
	t.Cleanup(s.Close)
	return s
}

// intercept passes the requests whose method and path begin with prefix, such as "GET /v1/kv", to
// serve instead of the agent.
func (s *faultySite) intercept(prefix string, serve http.HandlerFunc) {
	s.handler.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Method+" "+r.URL.Path, prefix) {
			serve(w, r)
		} else {
			s.proxy.ServeHTTP(w, r)
		}
	})))
}

func (s *faultySite) repair() { s.intercept("", s.proxy.ServeHTTP) }

// heldRequests are requests that a faultySite keeps from the agent, as if the agent were frozen.
type heldRequests struct {
	await   func() // waits for the first request
	release func() // passes all present and future requests to the agent
}

// hold delays the requests that match prefix, which is as for intercept.
func (s *faultySite) hold(t *testing.T, prefix string) heldRequests {
	var arrived atomic.Bool
	released, release := context.WithCancel(t.Context())
	s.intercept(prefix, func(w http.ResponseWriter, r *http.Request) {
		arrived.Store(true)
		<-released.Done()
		s.proxy.ServeHTTP(w, r)
	})
	return heldRequests{release: release, await: func() {
		t.Helper()
		agenttest.Eventually(t, prefix, func() error { return integration.Check(arrived.Load(), "no such request has arrived") })
	}}
}

func outOfOrder(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "out of order", http.StatusInternalServerError)
}

// visit loads a page, and leaves it when the test ends. It suppresses the browser's question about
// unsaved edits, which would block all later tests after a failure.
func (b *browser) visit(t *testing.T, address string) {
	b.t.Helper()
	b.resize(1200)
	b.load(address)
	t.Cleanup(func() {
		b.eval(`Object.defineProperty(BeforeUnloadEvent.prototype, 'returnValue', { set() {} }) && true`)
		b.load("about:blank")
	})
}

// logIn logs in with the form, and waits until the page has reloaded.
func (b *browser) logIn(secret string) {
	b.t.Helper()
	b.eval(`window.beforeLogin = true`)
	b.fill("input[type=password]", secret)
	b.click("form button", "Log in")
	b.until(`!window.beforeLogin && one('.user')`)
}

// startAsManager starts an agent with ACLs, and logs in with the management token.
func startAsManager(t *testing.T, b *browser) *agenttest.Agent {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	b.visit(t, a.URL("/ui/#/access"))
	b.logIn(integration.ManagementToken)
	return a
}

func remove(t *testing.T, a *agenttest.Agent, path string) {
	t.Helper()
	if status, body, err := a.Do(t.Context(), http.MethodDelete, path, nil); err != nil || status != http.StatusOK {
		t.Fatalf("DELETE %s: %d %s %v", path, status, body, err)
	}
}

func getJSON[T any](t *testing.T, a *agenttest.Agent, path string) (v T) {
	t.Helper()
	if err := a.GetJSON(t.Context(), path, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// setStatus registers a node without an agent, and sets the status of its serfHealth check.
func setStatus(t *testing.T, a *agenttest.Agent, node, status string) {
	a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": "web"},
		"Check": {"CheckID": "serfHealth", "Name": "Serf Health Status", "Status": %q, "Output": %[2]q}}`, node, status))
}
