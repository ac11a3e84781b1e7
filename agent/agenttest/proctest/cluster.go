package proctest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// memberAlive is the status of a live member in /v1/agent/members.
const memberAlive = 1

// Cluster is a datacenter of agent processes. A change to its fields applies to the agents that
// start afterwards.
type Cluster struct {
	Servers, Clients []*Agent

	Binary         string
	HCL            string        // extra configuration for all agents
	Join           []string      // addresses for retry_join; initially all servers
	RaftMultiplier int           // 0 selects the product's default
	Timeout        time.Duration // bounds the wait for a leader, and for each agent to recover
}

// NewCluster returns a cluster of servers s1, s2, ... and client agents c1, c2, ... It starts nothing.
func NewCluster(t testing.TB, servers, clients int, hcl string) *Cluster {
	t.Helper()
	c := &Cluster{Binary: Binary(t), HCL: hcl, Timeout: 90 * time.Second}
	agent := func(name string, server bool) *Agent {
		config := &Config{Name: name, Server: server, Dir: t.TempDir(), Ports: FreePorts(t)}
		config.Ports.WAN = -1
		return &Agent{Config: config, cluster: c}
	}
	for i := range servers {
		c.Servers = append(c.Servers, agent(fmt.Sprint("s", i+1), true))
		c.Join = append(c.Join, c.Servers[i].GossipAddress())
	}
	for i := range clients {
		c.Clients = append(c.Clients, agent(fmt.Sprint("c", i+1), false))
	}
	return c
}

// settings returns the configuration that makes an agent join the cluster.
func (c *Cluster) settings(a *Agent) string {
	var text strings.Builder
	text.WriteString("retry_interval = \"200ms\"\nautopilot { server_stabilization_time = \"500ms\" }\nretry_join = [")
	for _, address := range c.Join {
		fmt.Fprintf(&text, "%q, ", address)
	}
	text.WriteString("]\n")
	if a.Server {
		fmt.Fprintf(&text, "bootstrap_expect = %d\n", len(c.Servers))
	}
	if c.RaftMultiplier != 0 {
		fmt.Fprintf(&text, "performance { raft_multiplier = %d }\n", c.RaftMultiplier)
	}
	return text.String() + c.HCL
}

// Start starts all agents and waits until the cluster is healthy.
func (c *Cluster) Start(t testing.TB) {
	t.Helper()
	for _, a := range c.Agents() {
		a.Start(t)
	}
	c.AwaitHealthy(t)
}

// Agents returns the servers, followed by the client agents.
func (c *Cluster) Agents() []*Agent { return slices.Concat(c.Servers, c.Clients) }

// Leader waits until a server other than the given ones is the leader, and returns it.
func (c *Cluster) Leader(t testing.TB, except ...*Agent) (leader *Agent) {
	t.Helper()
	Eventually(t, c.Timeout, "a server leads", func(ctx context.Context) error {
		for _, leader = range c.Followers(except...) {
			if leader.Running() && leader.IsLeader(ctx) {
				return nil
			}
		}
		return errors.New("none does")
	})
	return leader
}

// Followers returns the servers other than the given ones.
func (c *Cluster) Followers(except ...*Agent) []*Agent {
	return slices.DeleteFunc(slices.Clone(c.Servers), func(a *Agent) bool { return slices.Contains(except, a) })
}

// AwaitHealthy waits until every agent serves a read, and reports that all servers are voters and
// all gossip members are alive.
func (c *Cluster) AwaitHealthy(t testing.TB) {
	t.Helper()
	for _, a := range c.Agents() {
		a.await(t, c.Timeout, "is in a healthy cluster", func(ctx context.Context) error { return c.checkHealth(ctx, a) })
	}
}

func (c *Cluster) checkHealth(ctx context.Context, a *Agent) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var raft api.RaftConfiguration
	if err := a.Get(ctx, "/v1/operator/raft/configuration", &raft); err != nil {
		return err
	}
	voters := count(raft.Servers, func(s *api.RaftServer) bool { return s.Voter })
	leaders := count(raft.Servers, func(s *api.RaftServer) bool { return s.Leader })
	if voters != len(c.Servers) || len(raft.Servers) != voters || leaders != 1 {
		return fmt.Errorf("%d servers, %d voters, %d leaders", len(raft.Servers), voters, leaders)
	}
	var members []api.AgentMember
	if err := a.Get(ctx, "/v1/agent/members", &members); err != nil {
		return err
	}
	if alive := count(members, func(m api.AgentMember) bool { return m.Status == memberAlive }); alive != len(c.Agents()) {
		return fmt.Errorf("%d of %d members are alive, want %d", alive, len(members), len(c.Agents()))
	}
	_, _, err := a.Client.KV().Get("nothing", (&api.QueryOptions{}).WithContext(ctx))
	return err
}

func count[T any](list []T, match func(T) bool) (n int) {
	for _, item := range list {
		if match(item) {
			n++
		}
	}
	return n
}
