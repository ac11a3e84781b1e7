package e2e

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var memoryTest = flag.Bool("memory", false, "run TestMemoryLimit, which takes minutes")

const (
	memoryCap         = 512 << 20
	memoryConcurrency = 16
	memoryToken       = "5e1f0c1a-7b52-4c0e-9d3a-2f6b8a4c7e10"
)

// TestMemoryLimit sends heavy loads to agents whose memory is capped. The agents must survive the
// loads and keep answering DNS queries.
func TestMemoryLimit(t *testing.T) {
	if !*memoryTest {
		t.Skip("enable with -memory")
	}
	t.Run("all protocols", testAllProtocols)
	forEachRole(t, func(t *testing.T, via role) {
		t.Run("stores in turn", func(t *testing.T) { testStoresInTurn(t, via) })
		t.Run("recursive reads", func(t *testing.T) { testRecursiveReads(t, via) })
		t.Run("watchers", func(t *testing.T) { testWatchers(t, via) })
		testRoutes(t, via)
	})
}

// testRoutes sends every route its most expensive requests, 16 at once, with and without a token.
func testRoutes(t *testing.T, via role) {
	routes := documentedRoutes(t)
	// A server has to keep the data of every write that it accepts, which would use up its memory.
	// Each route with a body therefore gets its own cluster, on which the earlier examples have run.
	for i, route := range routes {
		if route.example.body == "" {
			continue
		}
		t.Run(strings.ReplaceAll(route.name, "/", "."), func(t *testing.T) {
			s := startCappedAgent(t, via, "")
			for _, earlier := range routes[:i] {
				s.runExample(earlier)
			}
			s.stress(route)
			s.burst("snapshot of the result", memoryToken, 1, apiRequest{method: "GET", path: "/v1/snapshot"})
		})
	}
	t.Run("without a body", func(t *testing.T) {
		s := startCappedAgent(t, via, "")
		for _, route := range routes {
			if route.example.body == "" {
				s.stress(route)
			}
			s.runExample(route)
		}
	})
	t.Run("large responses", func(t *testing.T) {
		s := startCappedAgent(t, via, "")
		s.fill()
		for _, route := range routes {
			if r := s.localize(route).example; r.method == http.MethodGet {
				var distinct []apiRequest // so that they do not share a cached response
				for i := range memoryConcurrency {
					distinct = append(distinct, r.withQuery(fmt.Sprint("pretty&n=", i)))
				}
				s.burst(route.name, memoryToken, memoryConcurrency, distinct...)
			}
			s.runExample(route)
		}
	})
	t.Run("repeated trees", func(t *testing.T) {
		s := startCappedAgent(t, via, "")
		s.fill()
		for _, key := range []string{largeKeys, smallKeys} {
			txn := apiRequest{method: "PUT", path: "/v1/txn"}
			trees := numbered(fmt.Sprintf(`{"KV":{"Verb":"get-tree","Key":%q}}`, key), ",", 127)
			watch := apiRequest{method: "GET", path: "/v1/watch"}
			for i := range key {
				watch = watch.withQuery("prefix=" + key[:i+1])
			}
			for _, token := range []string{"", memoryToken} {
				s.burst("reading transaction", token, memoryConcurrency, txn.withBody("["+trees+"]"))
				s.burst("writing transaction", token, memoryConcurrency, txn.withBody("["+trees+`,{"KV":{"Verb":"set","Key":"z"}}]`))
				s.burst("nested prefixes", token, memoryConcurrency, watch)
			}
		}
	})
}

// cappedAgent is the agent that receives a load. All agents of its cluster have default-deny ACLs
// and memoryCap bytes of memory.
type cappedAgent struct {
	*proctest.Agent
	all  []*proctest.Agent // the cluster's agents, including this one
	t    *testing.T
	http *http.Client
	ids  []string // pairs of an ID in the reference and the ID in this cluster
	peak int      // the most MiB that any agent has had counted against the cap
}

// startCappedAgent starts a cluster with the additional configuration hcl, and returns the agent
// that has the given role.
func startCappedAgent(t *testing.T, via role, hcl string) *cappedAgent {
	c := via.newCluster(t, fmt.Sprintf(`encrypt = "b2xkIGV4YW1wbGUga2V5IQ=="
acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q } }
%s`, memoryToken, hcl))
	for _, a := range c.Agents() {
		a.Token = memoryToken
		startCapped(t, a)
	}
	c.AwaitHealthy(t)
	s := &cappedAgent{Agent: via.agentOf(t, c), all: c.Agents(), t: t}
	s.http = &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}, Timeout: 5 * time.Minute}
	eventually(t, settleLimit, "the agent's node is in DNS", func(context.Context) error { return s.queryDNS() })
	return s
}

func (s *cappedAgent) send(r apiRequest, token string) (*http.Response, error) {
	request, err := http.NewRequest(r.method, "http://"+s.Address()+r.path, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, r.header)
	if !strings.HasPrefix(r.path, "/v1/agent/leave") { // which would stop the agent
		request.Header.Set("X-Consul-Token", token)
	}
	return s.http.Do(request)
}

// write sends one request with the management token.
func (s *cappedAgent) write(r apiRequest) (status int, body string) {
	response, err := s.send(r, memoryToken)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// localize makes an example refer to this agent's objects and ports.
func (s *cappedAgent) localize(r documentedRoute) documentedRoute {
	r.example.path = regexp.MustCompile(`127\.[\d.]+:\d+`).ReplaceAllString(
		strings.NewReplacer(s.ids...).Replace(r.example.path), fmt.Sprint("127.0.0.1:", s.Ports.LAN))
	return r
}

// runExample creates the objects that later examples refer to. Examples that need a cluster fail.
func (s *cappedAgent) runExample(r documentedRoute) {
	if r.example.method == http.MethodGet {
		return
	}
	status, body := s.write(s.localize(r).example)
	id := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)
	if documented := id.FindString(r.response); documented != "" && status == http.StatusOK {
		s.ids = append(s.ids, documented, id.FindString(body))
	}
}

func (s *cappedAgent) stress(r documentedRoute) {
	kinds := s.localize(r).worstRequests()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for requests := range slices.Chunk(kinds[kind], memoryConcurrency) {
			s.burst(r.name+", anonymous, "+kind, "", memoryConcurrency, requests...)
			s.burst(r.name+", "+kind, memoryToken, memoryConcurrency, requests...)
		}
	}
}

// burst sends n requests at once and queries DNS during and after them. No response is read until
// all have started, so the agent has to hold them simultaneously.
func (s *cappedAgent) burst(name, token string, n int, requests ...apiRequest) {
	var started, finished sync.WaitGroup
	started.Add(n)
	for i := range n {
		finished.Go(func() {
			r := requests[i%len(requests)]
			response, err := s.send(r, token)
			started.Done()
			if err != nil {
				// An agent may reset the connection when it rejects a request without reading its body,
				// or when a megabyte of headers exceeds the header timeout on a busy machine.
				if r.body == "" && r.header == nil || os.IsTimeout(err) {
					s.t.Errorf("%s: %.200v", name, errors.Unwrap(err))
				}
				return
			}
			defer response.Body.Close()
			started.Wait()
			defer time.AfterFunc(2*time.Second, func() { _ = response.Body.Close() }).Stop() // streams never end
			_, _ = io.CopyN(io.Discard, response.Body, memoryCap/memoryConcurrency)
		})
	}
	during := s.queryDNS()
	finished.Wait()
	if err := cmp.Or(during, s.queryDNS()); err != nil {
		s.t.Fatalf("%s: the agent does not answer DNS queries: %v", name, err)
	}
	s.checkAgents(name)
}

// checkAgents ends the test if the named load has killed any agent, and logs new peaks of memory use.
func (s *cappedAgent) checkAgents(name string) {
	for _, a := range s.all {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", a.Pid()))
		_, rest, _ := strings.Cut(string(status), "VmData:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			s.t.Fatalf("%s: %s has exited", name, a.Name)
		}
		if kib>>10 > s.peak {
			s.peak = kib >> 10
			s.t.Logf("peak of %d MiB at %s: %s", s.peak, a.Name, name)
		}
	}
}

func (s *cappedAgent) queryDNS() error {
	client := &dns.Client{Timeout: settleLimit}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(s.Name+".node.consul.", dns.TypeA), s.DNSAddress())
	if err == nil && len(reply.Answer) == 0 {
		err = fmt.Errorf("got %s without an address", dns.RcodeToString[reply.Rcode])
	}
	return err
}

// The prefixes of the keys that fill writes.
var largeKeys, smallKeys = "app/" + strings.Repeat("a", 996), strings.Repeat("b", 200)

// fill stores 30 MB under the names that the examples read. The checks of a node are repeated
// for each of its instances, which makes responses of hundreds of megabytes.
func (s *cappedAgent) fill() {
	put := func(path, format string, args ...any) {
		if status, body := s.write(apiRequest{method: "PUT", path: path, body: fmt.Sprintf(format, args...)}); status != http.StatusOK {
			s.t.Fatalf("PUT %s: %d %s", path, status, body)
		}
	}
	for i := range 48 {
		put(fmt.Sprint("/v1/kv/", largeKeys, i), "%500000d", i)
	}
	for i := range 160 {
		put("/v1/txn", "[%s]", numbered(fmt.Sprintf(`{"KV":{"Verb":"set","Key":"%s/%d/#"}}`, smallKeys, i), ",", 128))
	}
	put("/v1/catalog/register", `{"Node":"db1","Address":"192.0.2.10","Checks":[%s]}`,
		numbered(`{"Name":"#","Status":"passing","Output":"`+strings.Repeat("x", 3000)+`"}`, ",", 256))
	for i := range 4 {
		put("/v1/txn", "[%s]", numbered(fmt.Sprintf(`{"Service":{"Verb":"set","Node":"db1","Service":{"Service":"db","ID":"%d-#"}}}`, i), ",", 128))
	}
}
