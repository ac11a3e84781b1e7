package agenttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
)

// Faults installs hooks with which a test can delay or fail an agent's disk operations; see
// [consensus.Faults].
func Faults(f consensus.Faults) Option { return func(s *settings) { s.faults = f } }

// Clock is a wall clock that a test can set ahead of or behind the actual time.
type Clock struct{ offset atomic.Int64 }

// Now returns the current time plus the clock's offset.
func (c *Clock) Now() time.Time { return time.Now().Add(time.Duration(c.offset.Load())) }

// Set sets the clock's offset from the actual time.
func (c *Clock) Set(off time.Duration) { c.offset.Store(int64(off)) }

// Clocked makes an agent read its wall-clock time from c.
func Clocked(c *Clock) Option { return func(s *settings) { s.clock = c } }

// Each configures the agents of a cluster individually. It calls options with each agent's name,
// and applies the result to that agent.
func Each(options func(name string) []Option) Option {
	return func(s *settings) {
		for _, o := range options(s.name) {
			o(s)
		}
	}
}

// Reconnect sets how often an agent tries to reconnect to failed gossip members. The default is 30
// seconds.
func Reconnect(interval time.Duration) Option {
	return func(s *settings) { s.reconnect = interval }
}

// Lifetime shortens the built-in periods that last for days and cannot be configured; see
// [agent.Hooks].
func Lifetime(d time.Duration) Option { return func(s *settings) { s.lifetime = d } }

// Shrink divides the capacities of buffers that take hours to fill; see [agent.Hooks].
func Shrink(factor int) Option { return func(s *settings) { s.shrink = factor } }

// Needs overrides the minimum protocol version that commands require of all servers.
func Needs(n state.Needs) Option { return func(s *settings) { s.needs = n } }

// Rights replaces the agents' ACL checks with r, which then decides what each token may read and
// write.
func Rights(r replica.Rights) Option {
	return func(s *settings) { s.enforcer = replica.Basic{Rights: r} }
}

// Denial returns the result with which the Write method of [Rights] denies a command. Its field Err
// is the error with which Read and Login deny a request.
func Denial(text string) *state.Result {
	return &state.Result{Err: &mvcc.Error{Code: mvcc.Denied, Text: text}}
}

// Cluster is a group of agents in this process, on a network that the test can partition. Servers
// are named s1, s2, …, and client agents c1, c2, ….
type Cluster struct {
	Servers []*Agent
	Clients []*Agent
	Net     *Net

	t testing.TB
}

// StartCluster starts a cluster whose servers keep their data on disk. It returns when there is a
// leader and all agents are in the catalog. The options apply to all agents. The cluster is stopped
// when the test ends.
func StartCluster(t testing.TB, servers, clients int, options ...Option) *Cluster {
	t.Helper()
	seed := testenv.Seed(t)
	t.Logf("the seed of the network is %d", seed)
	return startCluster(t, netFor(t, seed), servers, clients, options)
}

func startCluster(t testing.TB, network *Net, servers, clients int, options []Option) *Cluster {
	t.Helper()
	c := &Cluster{Net: network, t: t}
	for i := range servers {
		c.Servers = append(c.Servers, c.startAgent(fmt.Sprintf("s%d", i+1), false, servers, options))
	}
	for i := range clients {
		c.Clients = append(c.Clients, c.startAgent(fmt.Sprintf("c%d", i+1), true, 0, options))
	}
	for _, a := range c.Agents() {
		if err := a.awaitReady(); err != nil {
			t.Fatalf("agent %s is not ready: %v", a.Name, err)
		}
	}
	return c
}

// AddServer starts a server that joins the existing cluster. It does not wait until the server is
// ready.
func (c *Cluster) AddServer(name string, options ...Option) *Agent {
	c.t.Helper()
	a := c.startAgent(name, false, 0, options)
	c.Servers = append(c.Servers, a)
	return a
}

// AddClient starts a client agent and waits until it is in the catalog.
func (c *Cluster) AddClient(name string, options ...Option) *Agent {
	c.t.Helper()
	a := c.startAgent(name, true, 0, options)
	c.Clients = append(c.Clients, a)
	if err := a.awaitReady(); err != nil {
		c.t.Fatalf("agent %s is not ready: %v", name, err)
	}
	return a
}

// StartClients starts n client agents concurrently, and does not wait until they are ready. Each
// name is the prefix followed by a number, counting from 1.
func (c *Cluster) StartClients(prefix string, n int, options ...Option) []*Agent {
	c.t.Helper()
	agents := make([]*Agent, n)
	var group sync.WaitGroup
	for i := range agents {
		group.Go(func() { agents[i] = c.startAgent(fmt.Sprintf("%s%d", prefix, i+1), true, 0, options) })
	}
	group.Wait()
	if slices.Contains(agents, nil) {
		c.t.FailNow() // startAgent has already reported the error
	}
	c.Clients = append(c.Clients, agents...)
	return agents
}

// Agents lists all agents, servers first.
func (c *Cluster) Agents() []*Agent {
	return append(append([]*Agent(nil), c.Servers...), c.Clients...)
}

// startAgent starts one agent, which joins the cluster's running servers.
func (c *Cluster) startAgent(name string, client bool, expect int, options []Option) *Agent {
	c.t.Helper()
	s := settings{name: name, log: io.Discard, client: client, expect: expect, net: c.Net, dataDir: dataDir(c.t)}
	if test, ok := c.t.(*testing.T); ok {
		s.log = outputOf(test)
	}
	for _, o := range options {
		o(&s)
	}
	for _, other := range c.Servers {
		if other.Running() {
			s.join = append(s.join, other.GossipAddr())
		}
	}
	s.ports = newFixedPorts(c.t)
	a := &Agent{Name: name, t: c.t, virtual: virtualOf(c.t), settings: s}
	a.run()
	c.t.Cleanup(func() {
		c.Net.Heal()
		if err := a.Stop(); err != nil {
			c.t.Errorf("agent %s did not shut down cleanly: %v", name, err)
		}
	})
	return a
}

// Running reports whether the agent is still running.
func (a *Agent) Running() bool {
	select {
	case <-a.ended:
		return false
	default:
		return true
	}
}

// Rerun starts a stopped agent of a cluster again, at its previous addresses. It does not wait
// until the agent is ready.
func (a *Agent) Rerun() {
	a.t.Helper()
	a.run()
}

// Renew restarts an agent of a cluster at its previous addresses, with additional options. It waits
// until the agent is ready.
func (a *Agent) Renew(options ...Option) {
	a.t.Helper()
	if err := a.Stop(); err != nil {
		a.t.Errorf("agent %s did not shut down cleanly: %v", a.Name, err)
	}
	for _, o := range options {
		o(&a.settings)
	}
	a.start()
}

// newFixedPorts reserves the ports for one agent of a cluster.
func newFixedPorts(t testing.TB) *fixedPorts {
	t.Helper()
	var at []string
	for _, port := range Ports(t, 4) {
		at = append(at, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return &fixedPorts{server: at[0], gossip: at[1], http: at[2], dns: at[3]}
}

// Move gives a stopped agent new server and gossip ports for its next start. Its HTTP and DNS ports
// stay the same.
func (a *Agent) Move() {
	a.t.Helper()
	moved := newFixedPorts(a.t)
	a.settings.ports.server, a.settings.ports.gossip = moved.server, moved.gossip
}

// Rename gives a stopped agent a new node name for its next start.
func (a *Agent) Rename(name string) { a.Name, a.settings.name = name, name }

// Swap exchanges the server and gossip ports of two stopped agents, for their next start.
func Swap(a, b *Agent) {
	one, other := *a.settings.ports, *b.settings.ports
	a.settings.ports.server, a.settings.ports.gossip = other.server, other.gossip
	b.settings.ports.server, b.settings.ports.gossip = one.server, one.gossip
}

// Wipe empties the data directory of a stopped agent, but keeps its node ID.
func (a *Agent) Wipe() {
	a.t.Helper()
	id := a.NodeID()
	if err := os.RemoveAll(a.settings.dataDir); err != nil {
		a.t.Fatal(err)
	}
	if err := os.MkdirAll(a.settings.dataDir, 0o755); err != nil {
		a.t.Fatal(err)
	}
	if err := os.WriteFile(a.settings.dataDir+"/node-id", []byte(id), 0o600); err != nil {
		a.t.Fatal(err)
	}
}

// JoinVia sets the agents that a joins at its next start.
func (a *Agent) JoinVia(others ...*Agent) {
	a.settings.join = nil
	for _, o := range others {
		a.settings.join = append(a.settings.join, o.settings.onHost(o.settings.ports.gossip).String())
	}
}

// Leader waits until a running server is the leader, and returns that server.
func (c *Cluster) Leader() *Agent {
	c.t.Helper()
	var leader *Agent
	c.Eventually("a server leads", func() error {
		for _, s := range c.Servers {
			if s.Running() && s.Leads() {
				leader = s
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

// Followers waits for a leader, and returns all other running servers.
func (c *Cluster) Followers() []*Agent {
	c.t.Helper()
	leader := c.Leader()
	var out []*Agent
	for _, s := range c.Servers {
		if s != leader && s.Running() {
			out = append(out, s)
		}
	}
	return out
}

// eventuallyTimeout is how long [Eventually] waits for a condition. It allows for a busy machine.
const eventuallyTimeout = time.Minute

// Eventually waits until check returns nil.
func (c *Cluster) Eventually(what string, check func() error) {
	c.t.Helper()
	Eventually(c.t, what, check)
}

// Eventually calls check until it returns nil, and fails the test if that takes more than a minute.
// what describes the awaited condition in the failure message.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	deadline := time.NewTimer(eventuallyTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("waited %s until %s: %v", eventuallyTimeout, what, err)
		}
	}
}

// pollInterval is the pause between two attempts when polling for a condition.
const pollInterval = 20 * time.Millisecond

// Do makes a request to an agent over HTTP and returns the status and the body.
func (a *Agent) Do(ctx context.Context, method, path string, body io.Reader) (int, string, error) {
	request, err := http.NewRequestWithContext(ctx, method, a.URL(path), body)
	if err != nil {
		return 0, "", err
	}
	request.Close = true
	a.addToken(request)
	response, err := a.Client().Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	return response.StatusCode, string(b), err
}

// addToken adds the ACL token from the [Token] option to a request.
func (a *Agent) addToken(r *http.Request) {
	if a.settings.token != "" {
		r.Header.Set("X-Consul-Token", a.settings.token)
	}
}

// GetJSON sends a GET request to the agent, and decodes the JSON response into v. It returns an
// error unless the status is 200.
func (a *Agent) GetJSON(ctx context.Context, path string, v any) error {
	status, body, err := a.Do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("GET %s: %d %s", path, status, body)
	}
	return json.Unmarshal([]byte(body), v)
}
