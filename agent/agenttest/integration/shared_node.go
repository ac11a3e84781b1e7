package integration

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

const (
	SharedApps   = `shared_node = "apps" `
	RegisterPath = "/v1/agent/service/register"
	// BalancedChecks is enough checks that, when a shared node distributes them among three
	// members, each member almost certainly runs at least one.
	BalancedChecks = 60
)

// Balanced is a cluster behind a load balancer that alternates between the running servers.
type Balanced struct {
	*agenttest.Cluster
	T    *testing.T
	turn int
	Only *agenttest.Agent // if set, this agent gets all requests
}

// WithSharedNode runs a test in virtual time against three servers that are members of the shared
// node "apps". A shared node is a catalog node whose registrations several servers manage together.
func WithSharedNode(t *testing.T, test func(*testing.T, *Balanced), options ...agenttest.Option) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &Balanced{Cluster: agenttest.StartCluster(t, 3, 0, append(options, agenttest.HCL(SharedApps))...), T: t}
		c.AwaitMembers(3)
		// The TTLs of a shared node's checks do not run until the leader has received a heartbeat.
		time.Sleep(1500 * time.Millisecond)
		test(t, c)
	})
}

// next returns the server that gets the next request.
func (c *Balanced) next() *agenttest.Agent {
	for c.turn++; !c.Servers[c.turn%len(c.Servers)].Running(); c.turn++ {
	}
	return cmp.Or(c.Only, c.Servers[c.turn%len(c.Servers)])
}

// Put sends a PUT request, which must succeed, to the next server.
func (c *Balanced) Put(path, body string) { c.T.Helper(); c.next().Put(c.T, path, body) }

// Expect sends a request such as "GET /path", and checks the status and a part of the response.
func (c *Balanced) Expect(line, body string, status int, part string) string {
	c.T.Helper()
	return c.ExpectAt(c.next(), line, body, status, part)
}

// ExpectAt is like Expect, but bypasses the load balancer.
func (c *Balanced) ExpectAt(a *agenttest.Agent, line, body string, status int, part string) string {
	c.T.Helper()
	method, path, _ := strings.Cut(line, " ")
	got, text, err := a.Do(c.T.Context(), method, path, strings.NewReader(body))
	if err != nil || got != status || !strings.Contains(text, part) {
		c.T.Fatalf("%s %s at %s: got %d %q (%v), want %d with %q", line, body, a.Name, got, text, err, status, part)
	}
	return text
}

// AwaitMembers waits until the shared node has count members.
func (c *Balanced) AwaitMembers(count int) {
	c.T.Helper()
	c.Eventually("the members have joined", func() error {
		var nodes []struct{ Members []string }
		err := c.Leader().GetJSON(c.T.Context(), "/v1/shared-nodes", &nodes)
		return Check(len(nodes) == 1 && len(nodes[0].Members) == count, "got %v (%v)", nodes, err)
	})
}

// StopAgent stops an agent, which must shut down without an error.
func (c *Balanced) StopAgent(a *agenttest.Agent) {
	c.T.Helper()
	if err := a.Stop(); err != nil {
		c.T.Fatal(err)
	}
}

// Resolves checks how many addresses the leader's DNS has for the service "web".
func (c *Balanced) Resolves(want int) {
	c.T.Helper()
	reply, err := c.Leader().Exchange("tcp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA))
	if err != nil || len(reply.Answer) != want {
		c.T.Fatalf("want %d addresses, got %v (%v)", want, reply, err)
	}
}

// KeepsResolving repeats the check of [Balanced.Resolves] for the duration d.
func (c *Balanced) KeepsResolving(want int, d time.Duration) {
	c.T.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(200 * time.Millisecond) {
		c.Resolves(want)
	}
}

// WebInstance returns the registration of instance "web-N" with a check.
func WebInstance(n int, check string) string {
	return fmt.Sprintf(`{"Name": "web", "ID": "web-%d", "Address": "192.0.2.%[1]d", "Port": 80, "Check": {%s}}`, n, check)
}

// CheckTarget is an HTTP server on the host "target" of a virtual network.
type CheckTarget struct {
	url    string
	Status atomic.Int64

	mu   sync.Mutex
	runs map[string]int // number of requests, by URL path
}

// DeployHTTP starts a [CheckTarget], and registers count healthy instances whose HTTP checks
// request it every two seconds. fields is appended to the JSON of each check.
func (c *Balanced) DeployHTTP(count int, fields string) *CheckTarget {
	target := &CheckTarget{runs: map[string]int{}}
	target.Status.Store(http.StatusOK)
	target.url = agenttest.ServeHTTP(c.T, "target", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target.mu.Lock()
		defer target.mu.Unlock()
		target.runs[r.URL.Path]++
		w.WriteHeader(int(target.Status.Load()))
	}))
	for n := range count {
		c.Put(RegisterPath, WebInstance(n, fmt.Sprintf(`"HTTP": "%s/%d", "Interval": "2s", "Timeout": "1s" %s`, target.url, n, fields)))
	}
	time.Sleep(5 * time.Second)
	c.Resolves(count)
	return target
}

// RunsOnce verifies that each of the first checks instances is checked once per interval, and not
// by several agents.
func (s *CheckTarget) RunsOnce(t *testing.T, checks int) {
	t.Helper()
	s.mu.Lock()
	clear(s.runs)
	s.mu.Unlock()
	time.Sleep(6 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range checks {
		if got := s.runs[fmt.Sprint("/", n)]; !slices.Contains([]int{2, 3}, got) {
			t.Fatalf("check %d ran %d times in three intervals", n, got)
		}
	}
}

// BecomeMember makes a running server a member of the shared node "apps", by reloading its
// configuration.
func (c *Balanced) BecomeMember(a *agenttest.Agent) {
	c.T.Helper()
	cfg, err := a.Load(SharedApps)
	if err == nil {
		_, err = a.Reload(cfg)
	}
	if err != nil {
		c.T.Fatal(err)
	}
}

// Places fails the test unless the instances of the service "web" have the wanted nodes and IDs,
// written as "[{NODE ID} …]".
func (c *Balanced) Places(want string) {
	c.T.Helper()
	var instances []struct{ Node, ServiceID string }
	if err := c.Leader().GetJSON(c.T.Context(), "/v1/catalog/service/web", &instances); fmt.Sprint(instances) != want {
		c.T.Fatalf("got the instances %v (%v), want %s", instances, err, want)
	}
}

// PassingTTL is the definition of a TTL check that starts as passing.
const PassingTTL = `"TTL": "10s", "Status": "passing"`
