package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// managementToken authorizes the tests' HTTP requests to Muster and to kube-apiserver.
const managementToken = "5f0c1b7e-3d52-4a86-9c41-7e2a6b8d0f13"

// node is a process that serves etcd clients.
type node struct {
	*proctest.Process
	endpoint string
	api      string // the URL of Muster's HTTP API
	peer     string // the Raft address
}

// startMuster starts a durable cluster. It returns the leader, the followers and the client agents, in that order.
func startMuster(t testing.TB, servers, clients int, hcl string) []*node {
	t.Helper()
	programs(t)
	c := proctest.NewCluster(t, servers, clients, hcl)
	var nodes []*node
	for _, a := range c.Agents() {
		port := freePort(t)
		a.Token = managementToken
		a.Start(t, fmt.Sprint("-etcd-port=", port))
		nodes = append(nodes, &node{a.Process, loopback(port), "http://" + a.Address(), loopback(a.Ports.Server)})
	}
	c.AwaitHealthy(t)
	for _, n := range nodes {
		eventually(t, func(ctx context.Context) error {
			var registered []struct{}
			err := request(ctx, http.DefaultClient, "GET", n.api+"/v1/catalog/nodes", "", &registered)
			if err == nil && len(registered) != len(nodes) {
				return fmt.Errorf("%d of %d agents have joined", len(registered), len(nodes))
			}
			return err
		})
	}
	i := musterLeader(t, nodes)
	nodes[0], nodes[i] = nodes[i], nodes[0]
	return nodes
}

func musterLeader(t testing.TB, nodes []*node) (index int) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		var peer string
		err := request(ctx, http.DefaultClient, "GET", nodes[0].api+"/v1/status/leader", "", &peer)
		if index = slices.IndexFunc(nodes, func(n *node) bool { return n.peer == peer }); index < 0 {
			return fmt.Errorf("the leader is %q (%v)", peer, err)
		}
		return nil
	})
	return index
}

// startRoles returns the endpoints of a new cluster's leader, of a follower and of a client agent.
func startRoles(t *testing.T) []string {
	t.Helper()
	nodes := startMuster(t, 3, 1, "")
	awaitReads(t, nodes)
	return []string{nodes[0].endpoint, nodes[1].endpoint, nodes[3].endpoint}
}

// startEtcd starts a durable etcd cluster and returns its members, the leader first.
func startEtcd(t testing.TB, servers int) []*node {
	t.Helper()
	var nodes []*node
	var members []string
	for i := range servers {
		nodes = append(nodes, &node{endpoint: loopback(freePort(t)), peer: "http://" + loopback(freePort(t))})
		members = append(members, fmt.Sprintf("n%d=%s", i, nodes[i].peer))
	}
	for i, n := range nodes {
		n.Process = start(t, programs(t)["etcd"], fmt.Sprint("--name=n", i), "--data-dir", t.TempDir(), "--log-level=panic",
			"--listen-client-urls=http://"+n.endpoint, "--advertise-client-urls=http://"+n.endpoint,
			"--listen-peer-urls", n.peer, "--initial-advertise-peer-urls", n.peer, "--initial-cluster", strings.Join(members, ","))
	}
	awaitReads(t, nodes)
	for i, n := range nodes {
		status, err := connect(t, n.endpoint).Status(testContext(t), n.endpoint)
		check(t, err)
		if status.Leader == status.Header.MemberId {
			nodes[0], nodes[i] = nodes[i], nodes[0]
		}
	}
	return nodes
}

func awaitReads(t testing.TB, nodes []*node) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, func(ctx context.Context) error {
			return request(ctx, http.DefaultClient, "POST", "http://"+n.endpoint+"/v3/kv/range", `{"key":"YQ=="}`, nil)
		})
	}
}

func connect(t testing.TB, endpoint string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// send makes an HTTP request with a JSON body.
func send(ctx context.Context, client *http.Client, method, url, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	if !strings.HasPrefix(r.URL.Path, "/v3") {
		r.Header.Set("Authorization", "Bearer "+managementToken)
	}
	return client.Do(r)
}

// request is like send, but requires success and decodes the response into result, unless that is nil.
func request(ctx context.Context, client *http.Client, method, url, body string, result any) error {
	response, err := send(ctx, client, method, url, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, data)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(data, result)
}
