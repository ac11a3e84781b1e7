package e2e

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// TestMemoryLimitWithNewNames repeatedly registers a service under a new name, and looks each name
// up once at the leader, a follower and a client agent. The results add up to more than the agents'
// memory limit, so the agents must not keep them all.
func TestMemoryLimitWithNewNames(t *testing.T) {
	if !*memoryTest {
		t.Skip("enable with -memory")
	}
	const limit, releases, instances = 128 << 20, 150, 50
	f := proctest.NewCluster(t, 2, 1, fmt.Sprintf("enable_debug = true\nlimits { memory_bytes = %d }", limit))
	f.Start(t)
	var heaps [2][]int
	for round := range heaps {
		for i := range releases {
			name := fmt.Sprintf("web-%d-%d", round, i)
			replaceService(t, f.Servers[0], name, instances)
			for _, a := range f.Agents() {
				if found, _, err := a.Client.Health().Service(name, "", true, nil); err != nil || len(found) != instances {
					t.Fatalf("%s has %d instances (error: %v)", name, len(found), err)
				}
				query := new(dns.Msg).SetQuestion(name+".service.consul.", dns.TypeA)
				if reply, err := dns.Exchange(query, a.DNSAddress()); err != nil || len(reply.Answer) == 0 {
					t.Fatalf("%s does not resolve: %v, %v", name, reply, err)
				}
			}
		}
		for _, a := range f.Agents() {
			heaps[round] = append(heaps[round], liveHeap(t, a))
		}
	}
	for i, a := range f.Agents() {
		before, after := heaps[0][i], heaps[1][i]
		t.Logf("%s's heap: %d MiB, then %d MiB", a.Name, before>>20, after>>20)
		if after > before+limit/12 || after > limit/2 {
			t.Errorf("%s's heap has reached no plateau below half of its limit", a.Name)
		}
	}
}

// replaceService gives the instances of one node a new name, and new check outputs of 4,000 bytes.
func replaceService(t *testing.T, a *proctest.Agent, name string, instances int) {
	t.Helper()
	ops := api.TxnOps{{Node: &api.NodeTxnOp{Verb: api.NodeSet, Node: api.Node{Node: "host", Address: "192.0.2.1"}}}}
	for i := range instances {
		id := fmt.Sprint("w", i)
		check := api.HealthCheck{Node: "host", CheckID: id, Name: "health", ServiceID: id, Status: api.HealthPassing, Output: fmt.Sprintf("%4000s", name+id)}
		ops = append(ops,
			&api.TxnOp{Service: &api.ServiceTxnOp{Verb: api.ServiceSet, Node: "host", Service: api.AgentService{ID: id, Service: name, Port: 8000 + i}}},
			&api.TxnOp{Check: &api.CheckTxnOp{Verb: api.CheckSet, Check: check}})
	}
	if ok, _, _, err := a.Client.Txn().Txn(ops, nil); !ok {
		t.Fatalf("cannot register %s: %v", name, err)
	}
}

// liveHeap returns the bytes of an agent's heap after two collections, the second of which empties its pools.
func liveHeap(t *testing.T, a *proctest.Agent) (bytes int) {
	t.Helper()
	for range 2 {
		response, err := http.Get("http://" + a.Address() + "/debug/pprof/heap?gc=1&debug=1")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		if response.Body.Close(); err != nil {
			t.Fatal(err)
		}
		bytes = profileField(t, string(text), "# HeapAlloc = ")
	}
	return bytes
}
