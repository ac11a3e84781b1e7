package security_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// sharedReads lists groups of requests. The requests of a group use the same query, so an agent
// gives them one shared result. The first request of each group returns that result as it is, and
// the others reorder it, select from it or allow stale data. A request with a body is a PUT.
var sharedReads = [][]struct{ path, body string }{
	{{path: "kv/tree/?recurse"}, {path: "kv/tree/?recurse&stale"}},
	{{path: "kv/tree/?keys"}, {path: "kv/tree/?keys&stale"}},
	{{path: "txn?", body: `[{"KV": {"Verb": "get-tree", "Key": "tree/"}}]`}},
	{
		{path: "health/service/web?"}, {path: "health/service/web?passing&near=host-2-1"},
		{path: "health/service/web?stale&filter=Service.Port==1"},
	},
	{{path: "health/state/any?"}, {path: "health/state/any?near=host-2-1&filter=Status==passing"}},
	{{path: "catalog/nodes?"}, {path: "catalog/nodes?near=host-2-1&filter=Meta.half==second"}},
	{{path: "catalog/service/web?"}, {path: "catalog/service/web?near=host-2-1&filter=ServicePort==1"}},
	{{path: "catalog/services?"}},
}

// TestSharedResults reads results that are large enough for an agent to share between its callers.
// Each response must equal the server's own response to the same token. It would differ if a caller
// got the result of another token, or if a handler modified a shared result.
func TestSharedResults(t *testing.T) { agenttest.Virtual(t, testSharedResults) }

func testSharedResults(t *testing.T) {
	f := agenttest.StartFederation(t, 2, 1, 1, append(integration.DefaultDeny(), agenttest.In("dc2", secondaryOfDC1(true)))...)
	server := f[0].Servers[0]
	agents := map[string]*agenttest.Agent{
		"the client agent": f[0].Clients[0], "the relaying server": f[1].Servers[0], "the other datacenter's client agent": f[1].Clients[0],
	}
	storeSharedData(t, server)
	// The first two tokens see the same rows. The third sees other rows of the same total size.
	tokens := []string{
		grantParts(t, server, 1, 0, 1, 2), grantParts(t, server, 2, 0, 1, 2), grantParts(t, server, 3, 1, 2, 3),
		grantParts(t, server, 4, 0, 1, 2, 3), grantParts(t, server, 5),
	}
	for _, a := range agents {
		integration.AwaitResponse(t, a, "GET /v1/acl/token/self?token="+tokens[len(tokens)-1], http.StatusOK, "")
	}

	for round, group := range sharedReads {
		var reads []sharedRead
		for _, r := range group {
			for _, token := range tokens {
				reads = append(reads, sharedRead{"/v1/" + r.path + "&dc=dc1&token=" + token, r.body})
			}
		}
		before := sendAll(t, server, reads, nil)
		if a, b := before[0], before[2]; len(a.body) <= rpc.LargeBytes || a.body == b.body || a != before[1] {
			t.Fatalf("%s: want equal large results for the first two tokens, and another for the third; got %v", group[0].path, before[:3])
		}
		// compare sends the reads through all agents at once, and calls meanwhile while they wait.
		compare := func(name string, after []outcome, meanwhile func() (want []outcome)) {
			var want []outcome
			var callers sync.WaitGroup
			known := make(chan struct{})
			for role, a := range agents {
				callers.Go(func() {
					got := sendAll(t, a, reads, after)
					<-known
					for i := range got {
						if got[i] != want[i] {
							t.Errorf("%s of %s through %s: got %v, want %v", name, reads[i].path, role, got[i], want[i])
						}
					}
				})
			}
			want = meanwhile()
			close(known)
			callers.Wait()
		}
		compare("read", nil, func() []outcome { return before })
		compare("repeated read", nil, func() []outcome { return before })
		if group[0].body != "" {
			continue // a transaction never blocks
		}
		compare("blocking read", before, func() []outcome {
			synctest.Wait()
			changeSharedData(t, server, round)
			changed := sendAll(t, server, reads, nil)
			if changed[0].body == before[0].body {
				t.Errorf("%s: the write has not changed the result", group[0].path)
			}
			return changed
		})
	}
}

type sharedRead struct{ path, body string }

// outcome holds the parts of a response that must be the same at every agent.
type outcome struct {
	status                int
	index, filtered, body string
}

func (o outcome) String() string {
	return fmt.Sprintf("status %d, index %s, filtered %q, %d bytes %.80q", o.status, o.index, o.filtered, len(o.body), o.body)
}

// sendAll sends all reads at once. If after is not nil, each read blocks until its index exceeds
// that of its element in after.
func sendAll(t *testing.T, a *agenttest.Agent, reads []sharedRead, after []outcome) []outcome {
	outcomes := make([]outcome, len(reads))
	var callers sync.WaitGroup
	for i, r := range reads {
		method := http.MethodGet
		if r.body != "" {
			method = http.MethodPut
		}
		if after != nil {
			r.path += "&wait=5s&index=" + after[i].index
		}
		callers.Go(func() {
			got, err := integration.Try(t.Context(), a.Client(), method, a.URL(r.path), r.body)
			if err != nil {
				t.Error(err)
			}
			outcomes[i] = outcome{got.Code, got.Header.Get("X-Consul-Index"), got.Header.Get("X-Consul-Results-Filtered-By-ACLs"), got.Body}
		})
	}
	callers.Wait()
	return outcomes
}

// grantParts creates token number n, which may read the given parts of the data.
func grantParts(t *testing.T, a *agenttest.Agent, n int, parts ...int) string {
	rules := `service "web" { policy = "read" }`
	for _, part := range parts {
		rules += fmt.Sprintf(` key_prefix "tree/%d/" { policy = "read" } node_prefix "host-%[1]d" { policy = "read" }`, part)
	}
	return integration.Grant(t, a, n, rules)
}

// storeSharedData stores four parts of equal size, each with keys and two nodes. Any three parts
// together exceed [rpc.LargeBytes] in every kind of result.
func storeSharedData(t *testing.T, a *agenttest.Agent) {
	for part := range 4 {
		var keys []string
		for i := range 50 {
			keys = append(keys, fmt.Sprintf(`{"KV": {"Verb": "set", "Key": "tree/%d/%0900d", "Value": "dmFsdWU="}}`, part, i))
		}
		a.Put(t, "/v1/txn", "["+strings.Join(keys, ",")+"]")
		for i, half := range []string{"first", "second"} {
			node, meta := fmt.Sprintf("host-%d-%d", part, i), fmt.Sprintf(`"half": %q`, half)
			for key := range 46 {
				meta += fmt.Sprintf(`, "key-%d": "%0500d"`, key, part)
			}
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "NodeMeta": {%s},
				"Service": {"Service": "web", "Port": %d, "Tags": ["%[1]s-%023000[3]d"]},
				"Check": {"Name": "web", "ServiceID": "web", "Status": %[4]q}}`, node, meta, i, []string{"critical", "passing"}[i]))
			a.Put(t, "/v1/coordinate/update", fmt.Sprintf(`{"Node": %q, "Coord": {"Vec": [%d, %d, 0, 0, 0, 0, 0, 0], "Error": 1, "Height": 0.001}}`, node, part*part, i))
		}
	}
	integration.ExpectBody(t, a, "/v1/coordinate/nodes", "host-3-1")
}

// changeSharedData changes every kind of result with one write, in a part that all but one of the
// tokens may read.
func changeSharedData(t *testing.T, a *agenttest.Agent, round int) {
	a.Put(t, "/v1/txn", fmt.Sprintf(`[{"KV": {"Verb": "set", "Key": "tree/1/-%d"}},
		{"Node": {"Verb": "set", "Node": {"Node": "host-1-new-%[1]d", "Address": "192.0.2.2"}}},
		{"Service": {"Verb": "set", "Node": "host-1-new-%[1]d", "Service": {"Service": "web", "ID": "web", "Tags": ["%[1]d"]}}},
		{"Check": {"Verb": "set", "Check": {"Node": "host-1-new-%[1]d", "CheckID": "web", "Name": "web", "Status": "passing"}}}]`, round))
}
