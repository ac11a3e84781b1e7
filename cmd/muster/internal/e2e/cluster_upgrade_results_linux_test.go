package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// readLargeResults reads results above [rpc.LargeBytes] through a client agent whose binary differs
// from the server's. Every response must equal the server's own.
func readLargeResults(t *testing.T, serverBinary, clientBinary string) {
	c := newCluster(t, 1, 1, "")
	server, client := c.Servers[0], c.Clients[0]
	server.Binary, client.Binary = serverBinary, clientBinary
	c.Start(t)
	paths := []string{"kv/tree/?recurse", "kv/tree/?recurse&stale", "health/service/web?passing", "health/service/web?stale"}

	// Each round replaces all the data, so that the difference between two results is large too.
	write := func(round int) {
		fill := strings.Repeat(fmt.Sprint(round), 4000)
		ops := api.TxnOps{{Node: &api.NodeTxnOp{Verb: api.NodeSet, Node: api.Node{Node: "host", Address: "192.0.2.1"}}}}
		for i := range 40 {
			id := fmt.Sprint("web-", i)
			ops = append(ops,
				&api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVSet, Key: "tree/" + id, Value: []byte(id + fill)}},
				&api.TxnOp{Service: &api.ServiceTxnOp{Verb: api.ServiceSet, Node: "host", Service: api.AgentService{ID: id, Service: "web", Tags: []string{id + fill}}}})
		}
		if ok, response, _, err := server.Client.Txn().Txn(ops, nil); !ok {
			t.Fatalf("cannot write the data: %+v, %v", response, err)
		}
	}
	write(0)
	for round := 1; round <= 3; round++ {
		// Several callers wait for each result, so that a client agent can share the result.
		var readers sync.WaitGroup
		got := make([][3]indexedBody, len(paths))
		for i, path := range paths {
			before := getIndexed(t, server, path)
			expectLargeResult(t, path, getIndexed(t, client, path), before)
			for j := range got[i] {
				readers.Go(func() { got[i][j] = getIndexed(t, client, path+"&wait=1m&index="+before.index) })
			}
		}
		write(round)
		readers.Wait()
		for i, path := range paths {
			want := getIndexed(t, server, path)
			for _, response := range got[i] {
				expectLargeResult(t, "blocking "+path, response, want)
			}
		}
	}
	checkLogs(t, c)
}

// indexedBody is the body of an HTTP response, with its X-Consul-Index header.
type indexedBody struct{ index, body string }

// getIndexed sends a GET request for a path below /v1/, and reports an error unless the status is 200.
func getIndexed(t *testing.T, a *proctest.Agent, path string) indexedBody {
	response, err := (&http.Client{Timeout: recoverLimit}).Get("http://" + a.Address() + "/v1/" + path)
	if err != nil {
		t.Error(err)
		return indexedBody{}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Errorf("%s at %s: %s, %v: %.200s", path, a.Name, response.Status, err, body)
	}
	return indexedBody{response.Header.Get("X-Consul-Index"), string(body)}
}

func expectLargeResult(t *testing.T, name string, got, want indexedBody) {
	t.Helper()
	if len(want.body) <= rpc.LargeBytes {
		t.Errorf("%s has only %d bytes", name, len(want.body))
	}
	if got != want {
		t.Errorf("%s differs: the client agent returns %d bytes at index %s, and the server %d bytes at index %s",
			name, len(got.body), got.index, len(want.body), want.index)
	}
}
