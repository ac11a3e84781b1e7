package agent_test

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// sharedPaths are the endpoints whose encoded responses are cached.
var sharedPaths = []string{
	"/v1/catalog/services?", "/v1/catalog/services?node-meta=rack:1", "/v1/catalog/services?filter=" + url.QueryEscape(`"a" in ServiceTags`),
	"/v1/catalog/nodes?", "/v1/catalog/nodes?near=n1", "/v1/catalog/service/web?", "/v1/catalog/service/web?near=n2",
	"/v1/health/service/web?", "/v1/health/service/web?near=n1", "/v1/health/service/web?passing&pretty",
	"/v1/health/state/any?", "/v1/health/state/any?pretty", "/v1/health/state/any?near=n0", "/v1/health/state/critical?",
	"/v1/health/state/any?filter=" + url.QueryEscape(`ServiceName == "db"`), "/v1/health/checks/web?", "/v1/health/node/n1?",
	"/v1/health/summary?", "/v1/catalog/node/n1?", "/v1/catalog/node-services/n1?",
}

func randomRules(r *rand.Rand) string {
	var rules []string
	for _, names := range [][]string{
		{`node_prefix ""`, `node_prefix "n"`, `node "n0"`, `node "n1"`, `node "n2"`},
		{`service_prefix ""`, `service_prefix "w"`, `service "web"`, `service "db"`, `service "WEB"`},
	} {
		rules = append(rules, names[r.IntN(2)]+` { policy = "read" }`)
		if r.IntN(2) == 0 {
			rules = append(rules, fmt.Sprintf(`%s { policy = %q }`, names[2+r.IntN(3)], []string{"deny", "deny", "read"}[r.IntN(3)]))
		}
	}
	return strings.Join(rules, " ") + ` acl = "read" query_prefix "" { policy = "read" }`
}

func changeCatalog(t *testing.T, r *rand.Rand, server *agenttest.Agent) {
	node := fmt.Sprint("n", r.IntN(4))
	switch r.IntN(8) {
	case 0:
		server.Put(t, "/v1/catalog/deregister", fmt.Sprintf(`{"Node": %q, "ServiceID": "i0"}`, node))
	case 1, 2:
		place := catalog.Coordinate{Node: node, Vec: [catalog.Dimensions]float64{r.Float64()}}
		if err := server.ApplyOwn(t.Context(), &catalog.SetCoordinates{Coordinates: []catalog.Coordinate{place}}); err != nil {
			t.Fatal(err)
		}
	default:
		server.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "NodeMeta": {"rack": "%d"},
			"Service": {"ID": "i%d", "Service": %q, "Tags": [%q]}, "Check": {"CheckID": "c%[3]d", "Name": "c", "ServiceID": "i%[3]d", "Status": %[6]q}}`,
			node, r.IntN(2), r.IntN(2), []string{"web", "web", "WEB", "db"}[r.IntN(4)], []string{"a", "b", node}[r.IntN(3)],
			[]string{"passing", "critical"}[r.IntN(2)]))
	}
}

// A point-in-time read bypasses every cache of results and responses, so it shows what a token should get.
func TestTokensNeverGetEachOthersResponses(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		f := agenttest.StartFederation(t, 2, 1, 1, integration.DefaultDeny()...)
		servers, tokens := []*agenttest.Agent{f[0].Servers[0], f[1].Servers[0]}, []string{integration.ManagementToken}
		for n := 1; n <= 3; n++ {
			tokens = append(tokens, integration.Grant(t, servers[0], n, randomRules(r)))
			integration.Grant(t, servers[1], n, randomRules(r))
		}
		for i := range 40 {
			changeCatalog(t, r, servers[i%2])
		}
		integration.AwaitResponse(t, servers[0], `POST /v1/query {"Name": "q", "Token": "`+tokens[0]+`", "Service": {"Service": "web"}}`, 200, "ID")
		_, backup, _ := servers[0].Do(t.Context(), "GET", "/v1/snapshot", nil)
		get := func(a *agenttest.Agent, path, token string) string {
			status, body, err := a.Do(t.Context(), "GET", path+"&token="+token, nil)
			if status != 200 {
				t.Errorf("%s at %s: status %d, %s, %v", path, a.Name, status, body, err)
			}
			return body
		}
		var paths []string
		for step := range 4 * len(sharedPaths) {
			if step%4 == 0 { // each path stays long enough to be cached across changes
				paths = []string{sharedPaths[step/4], sharedPaths[r.IntN(len(sharedPaths))]}
			}
			switch server := servers[r.IntN(4)/3]; {
			case step%24 == 22:
				servers[0].Put(t, "/v1/snapshot", backup)
			case r.IntN(2) == 0:
				integration.Grant(t, server, 1+r.IntN(3), randomRules(r))
			default:
				changeCatalog(t, r, server)
			}
			time.Sleep(time.Second) // for subscriptions to notice new permissions
			var readers sync.WaitGroup
			for _, path := range paths {
				for dc := range 1 + r.IntN(2) {
					path := path + []string{"", "&dc=dc2"}[dc]
					for _, token := range tokens {
						uncached := func() string { return get(servers[dc], path+"&at="+time.Now().UTC().Format(time.RFC3339Nano), token) }
						want := uncached()
						for _, a := range f[0].Agents() {
							path := path + []string{"", "&stale", "&index=1&wait=1ms", "&index=1&wait=1ms&stale"}[r.IntN(4)]
							readers.Go(func() {
								if got := get(a, path, token); got != want && got != uncached() { // the agents' own updates can change a result
									t.Errorf("step %d: %s at %s for the token %s is\n%s, want\n%s", step, path, a.Name, token, got, want)
								}
							})
						}
					}
				}
			}
			if readers.Wait(); t.Failed() {
				return
			}
		}
		for _, a := range f[0].Agents() {
			for _, path := range []string{"/v1/acl/tokens?", "/v1/query?"} {
				for _, token := range tokens {
					if body := get(a, path, token); strings.Contains(body, tokens[0]) != (token == tokens[0]) {
						t.Errorf("%s at %s for the token %s is redacted wrongly: %s", path, a.Name, token, body)
					}
				}
			}
		}
	})
}

func TestEqualResponsesAreEncodedOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server := c.Servers[0]
		const services = `service_prefix "" { policy = "read" } `
		var tokens []string
		for n, rules := range []string{
			`node "n1" { policy = "read" }`, `node "n1" { policy = "read" }`,
			`node_prefix "" { policy = "read" } node "a" { policy = "deny" }`, `node_prefix "" { policy = "read" } node "b" { policy = "deny" }`,
		} {
			tokens = append(tokens, integration.Grant(t, server, n+1, services+rules))
			setInstance(t, server, fmt.Sprint("db", n), n, health.Passing)
			setInstance(t, server, "web", n, health.Critical)
		}
		for _, a := range c.Agents() {
			for _, path := range sharedPaths {
				var n uint64
				for attempt := 0; attempt < 5 && (n < 1 || n > 2); attempt++ { // the agents' own updates can change a result
					before := a.Encoded()
					for _, token := range slices.Repeat(tokens, 2) {
						integration.AwaitResponse(t, a, fmt.Sprint("GET ", path, "&attempt=", attempt, "&token=", token), 200, "")
					}
					n = a.Encoded() - before
				}
				if n < 1 || n > 2 {
					t.Errorf("%s at %s was encoded %d times for two kinds of token", path, a.Name, n)
				}
			}
		}
	})
}

func TestListsReachClientAgentsAsDifferences(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server, client := c.Servers[0], c.Clients[0]
		for n := range 120 {
			setInstance(t, server, "web", n, health.Passing)
			setInstance(t, server, fmt.Sprint("service-", n), 1, health.Passing)
		}
		tokens := []string{integration.ManagementToken, integration.Grant(t, server, 1, `service_prefix "" { policy = "read" } node_prefix "n1" { policy = "read" }`)}
		for i, q := range []any{
			&health.StateChecks{State: health.AnyState}, &health.ServiceChecks{Service: "web"}, &health.NodeChecks{Node: "n1", Drains: true},
			&catalog.Nodes{}, &catalog.Instances{}, &catalog.Instances{Service: "web"}, &catalog.Services{},
		} {
			follow := func() (bytes int) {
				before := c.Net.Received(client.Name)
				for _, token := range tokens {
					got, _ := mustRead(t, client, mvcc.ReadOptions{Token: token, Index: 1, Wait: time.Minute}, q)
					if want, _ := mustRead(t, server, mvcc.ReadOptions{Token: token}, q); !reflect.DeepEqual(got, want) {
						t.Errorf("the result of %T%+v differs from the server's", q, q)
					}
				}
				return c.Net.Received(client.Name) - before
			}
			whole, least := follow(), 1<<30
			for n := range 3 { // gossip adds bytes to some rounds
				setInstance(t, server, "web", 1000+3*i+n, health.Critical)
				setInstance(t, server, fmt.Sprint("new-", i, "-", n), 1, health.Critical)
				least = min(least, follow())
			}
			if least > whole/4 {
				t.Errorf("%T%+v: the agent received %d bytes for a change, and %d for the whole list", q, q, least, whole)
			}
		}
	})
}
