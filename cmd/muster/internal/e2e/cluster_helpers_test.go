package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/cluster/operator"
)

// recoverLimit bounds the recovery of a cluster from a fault. It allows for a busy machine.
const recoverLimit = 90 * time.Second

// newCluster returns a cluster with the default Raft timing, and starts nothing.
func newCluster(t testing.TB, servers, clients int, hcl string) *proctest.Cluster {
	t.Helper()
	binary(t)
	return proctest.NewCluster(t, servers, clients, hcl)
}

// newFastCluster is like newCluster, but with the shortest election timeout. It is for fault tests
// and for the benchmarks, which document that setting.
func newFastCluster(t testing.TB, servers, clients int, hcl string) *proctest.Cluster {
	t.Helper()
	c := newCluster(t, servers, clients, hcl)
	c.RaftMultiplier = 1
	return c
}

// startFastCluster starts a new fast cluster and waits until it is healthy.
func startFastCluster(t testing.TB, servers, clients int, hcl string) *proctest.Cluster {
	t.Helper()
	c := newFastCluster(t, servers, clients, hcl)
	c.Start(t)
	return c
}

// openPort gives every agent of a cluster a port for a protocol, such as "etcd", before it starts.
// It returns the addresses in the order of [proctest.Cluster.Agents].
func openPort(t testing.TB, c *proctest.Cluster, protocol string) (addresses []string) {
	t.Helper()
	for _, a := range c.Agents() {
		port := agenttest.Ports(t, 1)[0]
		a.Flags = append(a.Flags, fmt.Sprintf("-%s-port=%d", protocol, port))
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", port))
	}
	return addresses
}

// startRoles starts a cluster, and returns the addresses at which its leader, a follower and a client
// agent serve a protocol.
func startRoles(t *testing.T, protocol, hcl string) []string {
	t.Helper()
	c := newCluster(t, 3, 1, hcl)
	addresses := openPort(t, c, protocol)
	c.Start(t)
	leader := slices.Index(c.Servers, c.Leader(t))
	return []string{addresses[leader], addresses[(leader+1)%3], addresses[3]}
}

// loadTargets returns the agents as targets of an [agenttest.Load].
func loadTargets(c *proctest.Cluster) (targets []agenttest.Target) {
	for _, a := range c.Agents() {
		targets = append(targets, agenttest.Target{Name: a.Name, Address: a.Address(), Server: a.Server})
	}
	return targets
}

// checkLogs fails the test if an agent has logged a panic or a diverged state.
func checkLogs(t testing.TB, c *proctest.Cluster) {
	t.Helper()
	for _, a := range c.Agents() {
		for _, bad := range []string{operator.PhraseDiffers, "panic:", "fatal error:", "goroutine "} {
			if text := a.Output(); strings.Contains(text, bad) {
				t.Errorf("%s logged %q:\n%s", a.Name, bad, text)
			}
		}
	}
}

// writeKey writes a key through an agent, with a short timeout.
func writeKey(ctx context.Context, a *proctest.Agent, key string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := a.Client.KV().Put(&api.KVPair{Key: key, Value: []byte("x")}, (&api.WriteOptions{}).WithContext(ctx))
	return err
}

// agentSelf returns the response of /v1/agent/self.
func agentSelf(ctx context.Context, a *proctest.Agent) (self map[string]map[string]any, err error) {
	err = a.Get(ctx, "/v1/agent/self", &self)
	return self, err
}
