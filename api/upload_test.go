package api

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// stall starts an upload of 500 kB that stalls after sent bytes, until the test ends.
func (g *guarded) stall(token, target string, sent int) {
	rest, client := io.Pipe()
	g.t.Cleanup(func() { client.Close() })
	r := httptest.NewRequestWithContext(g.t.Context(), "PUT", target, io.MultiReader(strings.NewReader(strings.Repeat(" ", sent)), rest))
	r.ContentLength = 500_000
	r.Header.Set("X-Consul-Token", token)
	go g.http.ServeHTTP(httptest.NewRecorder(), r)
	synctest.Wait()
}

func withBudget(t *testing.T, test func(*testing.T, *guarded)) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		g.http.Access, g.http.Budget = confirming{g, g}, memory.NewBudget(func() int64 { return 16_000_000 })
		test(t, g)
	})
}

// confirming simulates an agent whose ACL data may lag behind the leader's. It resolves tokens in
// the state local, and confirms denials in the state leader.
type confirming struct{ local, leader *guarded }

func (a confirming) Authorizer(ctx context.Context, token string) (*acl.Authorizer, error) {
	return a.local.Authorizer(ctx, token)
}

func (a confirming) AuthorizerOf(ctx context.Context, token, _ string) (*acl.Authorizer, error) {
	return a.leader.Authorizer(ctx, token)
}

func TestStalledUploadsStopNoReport(t *testing.T) {
	for _, c := range []struct {
		target       string
		sent, report int
	}{
		{"/v1/kv/a", 1000, 400_000}, {"/v1/kv/a", 400_000, 9000}, {"/v1/kv/a", 400_000, 400_000},
		{"/v1/agent/service/register", 1000, 400_000}, {"/v1/agent/service/register", 400_000, memory.Small},
	} {
		withBudget(t, func(t *testing.T, g *guarded) {
			for range 20 {
				g.stall(root, c.target, c.sent)
			}
			began := time.Now()
			for request, body := range map[string]string{
				"PUT /v1/agent/check/update/of-web": `{"Status": "passing"}`,
				"PUT /v1/agent/service/register":    `{"Name": "web", "Tags": [` + strings.Repeat(`"a",`, 2000) + `"a"]}`,
				"PUT /v1/catalog/register":          `{"Node": "n2", "Address": "192.0.2.1"}`,
			} {
				if w := g.ask(root, request, fmt.Sprintf("%*s", c.report, body)); w.Code != 200 || time.Since(began) > 0 {
					t.Errorf("%+v: %s: got %d %s after %v", c, request, w.Code, w.Body, time.Since(began))
				}
			}
		})
	}
}

func TestUploadsAreAuthorizedFirst(t *testing.T) {
	for _, c := range []struct {
		token, target string
		reserves      bool
	}{
		{root, "/v1/kv/a", true}, {"", "/v1/kv/a", false}, {"", "/v1/traffic/web", false}, {"", "/v1/bridge/a", false},
		{root, "/v1/kv-batch/a/", true}, {"", "/v1/kv-batch/a/", false},
		{root, "/v1/kv-batch/a/?dc=dc2", true}, {"", "/v1/kv-batch/a/?dc=dc2", false}, {"unknown", "/v1/kv-batch/a/?dc=dc2", false},
		{"", "/v1/txn", true}, {"unknown", "/v1/txn", false}, {"unknown", "/v1/agent/service/register", false},
		{"unknown", "/v1/catalog/register", true}, // the token may be valid in a datacenter that the body names
		{"unknown", "/v1/kv/a?dc=dc2", true},
	} {
		withBudget(t, func(t *testing.T, g *guarded) {
			if g.stall(c.token, c.target, 400_000); (g.http.Budget.Usage().Bytes > 0) != c.reserves {
				t.Errorf("%+v: %d bytes are reserved", c, g.http.Budget.Usage().Bytes)
			}
		})
	}
	withBudget(t, func(t *testing.T, g *guarded) {
		large := strings.Repeat("a", 400_000)
		if got, want := g.ask("", "PUT /v1/kv/a", large), g.ask("", "PUT /v1/kv/a", "a"); got.Code != want.Code || got.Body.String() != want.Body.String() {
			t.Errorf("got %d %s, want %d %s", got.Code, got.Body, want.Code, want.Body)
		}
		g.http.Access = confirming{newGuarded(t), g}
		if w := g.ask(g.grant(allow(acl.Key, "a", acl.Write)), "PUT /v1/kv/a", large); w.Code != 200 {
			t.Errorf("with a token that only the leader knows: got %d %s", w.Code, w.Body)
		}
		if got := g.ok("GET /v1/kv/a?raw", ""); got != large {
			t.Errorf("stored %d bytes, want %d", len(got), len(large))
		}
	})
}

// failingLookups cannot look up any token.
type failingLookups struct{ code mvcc.Code }

func (a failingLookups) Authorizer(context.Context, string) (*acl.Authorizer, error) {
	return nil, &mvcc.Error{Code: a.code, Text: "the lookup failed"}
}

func (a failingLookups) AuthorizerOf(ctx context.Context, token, _ string) (*acl.Authorizer, error) {
	return a.Authorizer(ctx, token)
}

func TestServersDecideUploadsIfTheTokenLookupFails(t *testing.T) {
	for _, code := range []mvcc.Code{mvcc.Internal, mvcc.RetryLater, mvcc.RetryElsewhere} {
		withBudget(t, func(t *testing.T, g *guarded) {
			g.http.Access = failingLookups{code}
			for _, size := range []int{1, 400_000} {
				if w := g.ask(root, "PUT /v1/kv/a", strings.Repeat("a", size)); w.Code != 200 {
					t.Errorf("code %v, %d bytes: got %d %s", code, size, w.Code, w.Body)
				}
			}
		})
	}
}
