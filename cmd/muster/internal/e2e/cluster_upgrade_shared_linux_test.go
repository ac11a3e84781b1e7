package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// upgradeSharedNode upgrades the members of a shared node, which is one catalog node that several
// agents manage together. Meanwhile, applications register, report check results and deregister
// through each member in turn. DNS must always return the healthy instances, and never the
// deregistered ones.
func upgradeSharedNode(t *testing.T, released string) {
	c := newCluster(t, 3, 0, inSharedNode)
	next := c.Binary
	c.Binary = released
	c.Start(t)
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	client := alternatingPodClient(t, c.Servers)
	d := &deployment{
		t: t, clients: []func(podRequest) error{client, client}, url: target.URL,
		reporting: map[int]bool{}, healthy: map[int]bool{}, up: c.Servers,
	}

	// Each restart replaces two batches. The last batch of the first deployment outlives the upgrade.
	const batch, count = 4, 7 * 4
	var loops loopGroup
	defer loops.stop()
	loops.every(time.Second/4, func(context.Context) {
		for n := 0; n < 2*count && !t.Failed(); n++ {
			d.send("pass", n)
		}
	})
	loops.every(pollInterval, func(context.Context) {
		d.locked(func() {
			if err := d.compare(d.healthy); err != nil && !t.Failed() {
				t.Error(err)
			}
		})
	})
	d.change("register", 0, count)
	oldest := 0
	replaceBatch := func() {
		d.change("register", count+oldest, count+oldest+batch)
		d.change("deregister", oldest, oldest+batch)
		oldest += batch
	}
	leader := c.Leader(t)
	followers := c.Followers(leader)
	for _, s := range []*proctest.Agent{followers[0], leader, followers[1]} {
		d.locked(func() { d.up = c.Followers(s) })
		s.Stop(t, syscall.SIGTERM)
		checkLogs(t, c)
		replaceBatch()
		s.Binary = next
		s.Start(t)
		c.AwaitHealthy(t)
		replaceBatch()
	}
	for _, s := range c.Servers {
		if services, err := s.Client.Agent().Services(); len(services) != count {
			t.Errorf("%s lists %d instances (%v), want %d", s.Name, len(services), err, count)
		}
	}
	checkLogs(t, c)
}

// alternatingPodClient sends each request to the next server, as a load balancer does. Calls must not overlap.
func alternatingPodClient(t *testing.T, servers []*proctest.Agent) func(podRequest) error {
	var clients []func(podRequest) error
	for _, s := range servers {
		clients = append(clients, goPodClient(t, s.Ports.HTTP))
	}
	turn := 0
	return func(r podRequest) error {
		turn++
		return clients[turn%len(clients)](r)
	}
}
