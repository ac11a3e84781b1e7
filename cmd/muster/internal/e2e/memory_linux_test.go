package e2e

import (
	"cmp"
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
	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var memoryTest = flag.Bool("memory", false, "run TestMemoryLimit, which takes minutes")

const (
	memoryCap         = 512 << 20
	memoryConcurrency = 16
	memoryToken       = "5e1f0c1a-7b52-4c0e-9d3a-2f6b8a4c7e10"
)

// TestMemoryLimit sends every route its most expensive requests, 16 at once, with and without a
// token. A server whose memory is capped must survive them and keep answering DNS queries.
func TestMemoryLimit(t *testing.T) {
	if !*memoryTest {
		t.Skip("enable with -memory")
	}
	t.Run("all protocols", testAllProtocols)
	t.Run("stores in turn", testStoresInTurn)
	routes := documentedRoutes(t)
	// A server has to keep the data of every write that it accepts, which would use up its memory.
	// Each route with a body therefore gets its own server, on which the earlier examples have run.
	for i, route := range routes {
		if route.example.body == "" {
			continue
		}
		t.Run(strings.ReplaceAll(route.name, "/", "."), func(t *testing.T) {
			s := startCappedServer(t)
			for _, earlier := range routes[:i] {
				s.runExample(earlier)
			}
			s.stress(route)
			s.burst("snapshot of the result", memoryToken, 1, apiRequest{method: "GET", path: "/v1/snapshot"})
		})
	}
	t.Run("without a body", func(t *testing.T) {
		s := startCappedServer(t)
		for _, route := range routes {
			if route.example.body == "" {
				s.stress(route)
			}
			s.runExample(route)
		}
	})
	t.Run("large responses", func(t *testing.T) {
		s := startCappedServer(t)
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
		s := startCappedServer(t)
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

// cappedServer is a server process with default-deny ACLs and memoryCap bytes of memory.
type cappedServer struct {
	*proctest.Agent
	t    *testing.T
	http *http.Client
	ids  []string // pairs of an ID in the reference and the ID on this server
	peak int      // MiB counted against the cap
}

func startCappedServer(t *testing.T) *cappedServer {
	settings := proctest.NewConfig(t, fmt.Sprintf(`encrypt = "b2xkIGV4YW1wbGUga2V5IQ=="
acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q } }`, memoryToken))
	settings.Env = []string{"GOGC=", "GOMEMLIMIT="} // the cap must hold with the defaults
	s := &cappedServer{Agent: startServer(t, settings), t: t}
	s.http = &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}, Timeout: 5 * time.Minute}
	if err := unix.Prlimit(s.Pid(), unix.RLIMIT_DATA, &unix.Rlimit{Cur: memoryCap, Max: memoryCap}, nil); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, s.Agent, "consul.service.consul.", uint16(settings.Ports.Server))
	return s
}

func (s *cappedServer) send(r apiRequest, token string) (*http.Response, error) {
	request, err := http.NewRequest(r.method, "http://"+s.Address()+r.path, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, r.header)
	if !strings.HasPrefix(r.path, "/v1/agent/leave") { // which would stop the server
		request.Header.Set("X-Consul-Token", token)
	}
	return s.http.Do(request)
}

// write sends one request with the management token.
func (s *cappedServer) write(r apiRequest) (status int, body string) {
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

// localize makes an example refer to this server's objects and ports.
func (s *cappedServer) localize(r documentedRoute) documentedRoute {
	r.example.path = regexp.MustCompile(`127\.[\d.]+:\d+`).ReplaceAllString(
		strings.NewReplacer(s.ids...).Replace(r.example.path), fmt.Sprint("127.0.0.1:", s.Ports.LAN))
	return r
}

// runExample creates the objects that later examples refer to. Examples that need a cluster fail.
func (s *cappedServer) runExample(r documentedRoute) {
	if r.example.method == http.MethodGet {
		return
	}
	status, body := s.write(s.localize(r).example)
	id := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)
	if documented := id.FindString(r.response); documented != "" && status == http.StatusOK {
		s.ids = append(s.ids, documented, id.FindString(body))
	}
}

func (s *cappedServer) stress(r documentedRoute) {
	kinds := s.localize(r).worstRequests()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for requests := range slices.Chunk(kinds[kind], memoryConcurrency) {
			s.burst(r.name+", anonymous, "+kind, "", memoryConcurrency, requests...)
			s.burst(r.name+", "+kind, memoryToken, memoryConcurrency, requests...)
		}
	}
}

// burst sends n requests at once and queries DNS during and after them. No response is read until
// all have started, so the server has to hold them simultaneously.
func (s *cappedServer) burst(name, token string, n int, requests ...apiRequest) {
	var started, finished sync.WaitGroup
	started.Add(n)
	for i := range n {
		finished.Go(func() {
			r := requests[i%len(requests)]
			response, err := s.send(r, token)
			started.Done()
			if err != nil {
				// A server may reset the connection when it rejects a request without reading its body,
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
		s.t.Fatalf("%s: the server does not answer DNS queries: %v", name, err)
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Pid()))
	_, rest, _ := strings.Cut(string(status), "VmData:")
	var kib int
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		s.t.Fatalf("%s: the server has exited", name)
	}
	if kib>>10 > s.peak {
		s.peak = kib >> 10
		s.t.Logf("peak of %d MiB: %s", s.peak, name)
	}
}

func (s *cappedServer) queryDNS() error {
	client := &dns.Client{Timeout: settleLimit}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion("n1.node.consul.", dns.TypeA), s.DNSAddress())
	if err == nil && len(reply.Answer) == 0 {
		err = fmt.Errorf("got %s without an address", dns.RcodeToString[reply.Rcode])
	}
	return err
}

// The prefixes of the keys that fill writes.
var largeKeys, smallKeys = "app/" + strings.Repeat("a", 996), strings.Repeat("b", 200)

// fill stores 30 MB under the names that the examples read. The checks of a node are repeated
// for each of its instances, which makes responses of hundreds of megabytes.
func (s *cappedServer) fill() {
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
