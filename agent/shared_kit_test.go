package agent_test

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
	sharedApps   = `shared_node = "apps" `
	registerPath = "/v1/agent/service/register"
	// balancedChecks is a number of checks of which each of three members almost certainly gets one.
	balancedChecks = 60
)

// balanced is a cluster behind a load balancer that alternates between the running servers.
type balanced struct {
	*agenttest.Cluster
	t    *testing.T
	turn int
	only *agenttest.Agent // if it is set, it gets all requests
}

// withSharedNode runs a test against three members of the shared node "apps", in virtual time.
func withSharedNode(t *testing.T, test func(*testing.T, *balanced), options ...agenttest.Option) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0, append(options, agenttest.HCL(sharedApps))...), t: t}
		c.awaitMembers(3)
		time.Sleep(1500 * time.Millisecond) // TTLs stand still until the leader has received a heartbeat
		test(t, c)
	})
}

func (c *balanced) next() *agenttest.Agent {
	for c.turn++; !c.Servers[c.turn%len(c.Servers)].Running(); c.turn++ {
	}
	return cmp.Or(c.only, c.Servers[c.turn%len(c.Servers)])
}

func (c *balanced) put(path, body string) { c.t.Helper(); c.next().Put(c.t, path, body) }

// expect sends a request such as "GET /path", and checks the status and a part of the response.
func (c *balanced) expect(line, body string, status int, part string) string {
	c.t.Helper()
	return c.expectAt(c.next(), line, body, status, part)
}

func (c *balanced) expectAt(a *agenttest.Agent, line, body string, status int, part string) string {
	c.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	got, text, err := a.Do(c.t.Context(), method, path, strings.NewReader(body))
	if err != nil || got != status || !strings.Contains(text, part) {
		c.t.Fatalf("%s %s at %s: got %d %q (%v), want %d with %q", line, body, a.Name, got, text, err, status, part)
	}
	return text
}

func (c *balanced) awaitMembers(count int) {
	c.t.Helper()
	c.Eventually("the members have joined", func() error {
		var nodes []struct{ Members []string }
		err := c.Leader().GetJSON(c.t.Context(), "/v1/shared-nodes", &nodes)
		return check(len(nodes) == 1 && len(nodes[0].Members) == count, "got %v (%v)", nodes, err)
	})
}

func (c *balanced) stop(a *agenttest.Agent) {
	c.t.Helper()
	if err := a.Stop(); err != nil {
		c.t.Fatal(err)
	}
}

// resolves checks how many addresses the leader's DNS has for the service "web".
func (c *balanced) resolves(want int) {
	c.t.Helper()
	reply, err := c.Leader().Exchange("tcp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA))
	if err != nil || len(reply.Answer) != want {
		c.t.Fatalf("want %d addresses, got %v (%v)", want, reply, err)
	}
}

// keepsResolving is like resolves, for some time.
func (c *balanced) keepsResolving(want int, d time.Duration) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(200 * time.Millisecond) {
		c.resolves(want)
	}
}

// writes returns the origins of the changes that are made while a function runs.
func (c *balanced) writes(during func()) (origins []string) {
	before, _ := c.Leader().State()
	during()
	records, err := c.Leader().History().Since(before)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, r := range records {
		if r.Origin.Endpoint != "anti-entropy" { // the servers sync their own nodes
			origins = append(origins, r.Origin.Endpoint)
		}
	}
	return origins
}

// webInstance returns the registration of instance "web-N" with a check.
func webInstance(n int, check string) string {
	return fmt.Sprintf(`{"Name": "web", "ID": "web-%d", "Address": "192.0.2.%[1]d", "Port": 80, "Check": {%s}}`, n, check)
}

// checkTarget is an HTTP server on the host "target" of a virtual network.
type checkTarget struct {
	url    string
	status atomic.Int64

	mu   sync.Mutex
	runs map[string]int // by path
}

// deployHTTP registers healthy instances with HTTP checks that run every two seconds, and have further fields.
func (c *balanced) deployHTTP(count int, fields string) *checkTarget {
	target := &checkTarget{runs: map[string]int{}}
	target.status.Store(http.StatusOK)
	target.url = agenttest.ServeHTTP(c.t, "target", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target.mu.Lock()
		defer target.mu.Unlock()
		target.runs[r.URL.Path]++
		w.WriteHeader(int(target.status.Load()))
	}))
	for n := range count {
		c.put(registerPath, webInstance(n, fmt.Sprintf(`"HTTP": "%s/%d", "Interval": "2s", "Timeout": "1s" %s`, target.url, n, fields)))
	}
	time.Sleep(5 * time.Second)
	c.resolves(count)
	return target
}

// runsOnce checks that each of a number of checks runs once per interval.
func (s *checkTarget) runsOnce(t *testing.T, checks int) {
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
