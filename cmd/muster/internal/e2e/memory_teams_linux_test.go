package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/backoff"
)

const (
	teamsMemory = 256 << 20
	// teamsDuration is how long the load lasts. It exceeds twice the session's TTL, after which a
	// session without renewals would have expired.
	teamsDuration = 22 * time.Second
	teamsDNSDelay = 5 * time.Second
)

// teamsRefusals are parts of the errors that show that the load has reached the rate limits.
var teamsRefusals = []string{"against a different server", "performed by the leader"}

// TestMemoryLimitTwoTeams has one team exhaust the limits of a shared node while another deploys. Both come from
// one address, as they do behind a proxy.
func TestMemoryLimitTwoTeams(t *testing.T) {
	if !*memoryTest {
		t.Skip("enable with -memory")
	}
	c := proctest.NewCluster(t, 3, 1, fmt.Sprintf(`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q } }
limits { memory_bytes = %d request_limits { mode = "enforcing" read_rate = 100 write_rate = 30 } }`, memoryToken, teamsMemory))
	c.RaftMultiplier = 0
	for _, a := range c.Agents() {
		a.Token, a.Env = memoryToken, defaultCollector
	}
	for _, s := range c.Servers {
		s.HCL = `shared_node = "apps"`
	}
	c.Clients[0].HCL = "limits { http_max_conns_per_client = 0 }" // as on a shared node
	etcd := openPort(t, c, "etcd")
	c.Start(t)
	web, batch := newTeam(t, c, "web", 1), newTeam(t, c, "batch", 2)
	web.watchMemory()
	session := strings.Split(web.put("session/create", `{"TTL": "10s"}`), `"`)[3]
	web.repeat(2*time.Second, func(int) { web.put("session/renew/"+session, "") })

	batch.http = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}}
	batch.put("agent/service/register", `{"Name": "batch-db", "Address": "192.0.2.1"}`)
	batch.hangChecks()
	batch.releaseNewNames()
	batch.exceedRates(c.Leader(t))
	batch.holdEtcdWatches(etcd[0])
	batch.holdEtcdWatches(etcd[len(etcd)-1]) // the client agent
	batch.holdConnections()

	retire, began := func(int) {}, time.Now()
	var live []int
	for n := 0; (n < 4 || time.Since(began) < teamsDuration) && !t.Failed(); n++ {
		port, next := web.deploy(n)
		web.expectDNS(append(live, port)...)
		retire(port)
		live, retire = []int{port}, next
	}
	web.put("session/renew/"+session, "")
	for _, text := range teamsRefusals {
		if _, ok := batch.refusals.Load(text); !ok {
			t.Errorf("the load was never refused with %q", text)
		}
	}
}

// team is a simulated tenant: an ACL token for the team's own name prefix, and the requests that
// use the token.
type team struct {
	t        *testing.T
	servers  []*proctest.Agent // they manage the shared node, so registrations go to them
	agents   []*proctest.Agent // the servers and a client agent
	token    string
	http     *http.Client
	turn     atomic.Int64
	refusals sync.Map // of the teamsRefusals that it has received
}

func newTeam(t *testing.T, c *proctest.Cluster, name string, number int) *team {
	// Without keep-alives, each request must get past the connection limits.
	m := &team{t: t, servers: c.Servers, agents: c.Agents(), token: memoryToken, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	rules := `session_prefix "" { policy = "write" } node_prefix "" { policy = "read" }`
	for _, resource := range []string{"service", "node", "key", "etcd_key"} {
		rules += fmt.Sprintf(` %s_prefix %q { policy = "write" }`, resource, name)
	}
	token := fmt.Sprintf("11111111-2222-4333-8444-%012d", number)
	m.put("acl/policy", fmt.Sprintf(`{"Name": %q, "Rules": %q}`, name, rules))
	m.put("acl/token", fmt.Sprintf(`{"SecretID": %q, "Policies": [{"Name": %q}]}`, token, name))
	m.token = token
	return m
}

func (m *team) next() *proctest.Agent { return m.servers[int(m.turn.Add(1))%len(m.servers)] }

// send returns the status and body of a request, or zero and its error.
func (m *team) send(to *proctest.Agent, token, method, path, body string) (int, string) {
	r, err := http.NewRequestWithContext(m.t.Context(), method, "http://"+to.Address()+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	r.Header.Set("X-Consul-Token", token)
	response, err := m.http.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		m.note(string(text))
	}
	return response.StatusCode, string(text)
}

func (m *team) note(refusal string) {
	for _, text := range teamsRefusals {
		if strings.Contains(refusal, text) {
			m.refusals.Store(text, true)
		}
	}
}

// put sends a request that must succeed at the first attempt.
func (m *team) put(path, body string) string {
	status, text := m.send(m.next(), m.token, "PUT", path, body)
	if status != http.StatusOK && m.t.Context().Err() == nil {
		m.t.Errorf("PUT %s: %d %s", path, status, text)
	}
	return text
}

// repeat calls step until the test ends or stop is called.
func (m *team) repeat(pause time.Duration, step func(n int)) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; backoff.Sleep(ctx, pause); n++ {
			step(n)
		}
	})
	m.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// watchMemory fails the test if an agent exits, or uses more than a container with its limit could.
func (m *team) watchMemory() {
	for _, s := range m.agents {
		peak := 0
		m.t.Cleanup(func() {
			if m.t.Logf("%s used at most %d MiB", s.Name, peak>>20); peak == 0 || peak > teamsMemory || !s.Running() {
				m.t.Errorf("%s has exited or exceeded its memory limit", s.Name)
			}
		})
		m.repeat(100*time.Millisecond, func(int) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Pid()))
			_, line, _ := strings.Cut(string(status), "RssAnon:")
			var kib int
			fmt.Sscan(line, &kib)
			peak = max(peak, kib<<10)
		})
	}
}

// deploy registers an instance with a TTL check and an HTTP check. The returned function retire
// takes the instance out of DNS in one of three ways.
func (m *team) deploy(n int) (port int, retire func(successor int)) {
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	m.t.Cleanup(target.Close)
	id, port := fmt.Sprint("web-", n), target.Listener.Addr().(*net.TCPAddr).Port
	m.put("agent/service/register", fmt.Sprintf(`{"Name": "web", "ID": %q, "Address": "127.0.0.1", "Port": %d,
		"Checks": [{"CheckID": %[1]q, "TTL": "8s"}, {"HTTP": %[3]q, "Interval": "1s"}]}`, id, port, target.URL))
	stop := m.repeat(500*time.Millisecond, func(int) { m.put("agent/check/pass/"+id, "") })
	return port, func(successor int) {
		switch stop(); n % 3 {
		case 0:
			m.put("agent/service/deregister/"+id, "")
		case 1:
			m.put("agent/check/fail/"+id, "")
		case 2:
			target.Close()
		}
		m.expectDNS(successor)
	}
}

func (m *team) expectDNS(ports ...int) {
	m.t.Helper()
	began := time.Now()
	for _, s := range m.agents {
		awaitPorts(m.t, s, teamsDNSDelay-time.Since(began), "web", ports...)
	}
	m.t.Logf("DNS was exact after %v", time.Since(began).Round(time.Millisecond))
}

// exceedRates writes and reads in loops: with the team's token, without one, and with invented ones.
func (m *team) exceedRates(leader *proctest.Agent) {
	m.repeat(30*time.Millisecond, func(n int) {
		m.send(m.next(), m.token, "PUT", "agent/service/register", fmt.Sprintf(`{"Name": "batch", "Address": "192.0.2.1", "Port": %d}`, n+1))
	})
	for range 16 {
		m.repeat(100*time.Millisecond, func(int) { m.send(leader, m.token, "PUT", "kv/batch/counter", "x") })
		m.repeat(100*time.Millisecond, func(n int) {
			for _, token := range []string{"", fmt.Sprint("invented-", n)} {
				m.send(m.agents[n%len(m.agents)], token, "GET", "health/service/web?stale", "")
			}
		})
	}
}

// holdEtcdWatches creates watches until the server refuses one.
func (m *team) holdEtcdWatches(address string) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { conn.Close() })
	create := &pb.WatchCreateRequest{Key: []byte(strings.Repeat("batch", 50_000))}
	for {
		stream, err := pb.NewWatchClient(conn).Watch(metadata.AppendToOutgoingContext(m.t.Context(), "token", m.token))
		if err != nil {
			m.t.Fatal(err)
		}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv has the error
		if r, err := stream.Recv(); strings.Contains(r.GetCancelReason(), "too many etcd watches") {
			return
		} else if err != nil || r.Canceled {
			m.t.Fatalf("etcd watch: %v, %v", r, err)
		}
	}
}

// holdConnections opens more idle connections than each agent allows, and then keeps adding
// blocking queries. An agent at its limit closes a connection that has been idle for a second, or
// the new connection if there is none.
func (m *team) holdConnections() {
	for _, s := range m.agents {
		var closed atomic.Bool
		for range 2100 {
			conn, err := net.Dial("tcp", s.Address())
			if err != nil {
				m.t.Fatal(err)
			}
			m.t.Cleanup(func() { conn.Close() })
			fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
			go func() {
				_, _ = io.Copy(io.Discard, conn) // a reset also closes it
				closed.Store(true)
			}()
		}
		m.t.Cleanup(func() { // it runs before those that close the connections
			if !closed.Load() {
				m.t.Errorf("%s closed no connection, so the load did not reach its limit", s.Name)
			}
		})
		m.repeat(100*time.Millisecond, func(int) {
			for range 10 {
				go m.send(s, m.token, "GET", "health/service/batch-db?stale&index=999999999", "")
			}
		})
	}
}

// releaseNewNames keeps moving 50 instances to a new service name, and looks each name up once.
func (m *team) releaseNewNames() {
	releases := 0
	m.t.Cleanup(func() {
		if m.t.Logf("%d releases were looked up", releases); releases == 0 {
			m.t.Error("no release succeeded")
		}
	})
	m.repeat(50*time.Millisecond, func(n int) {
		ops := []string{`{"Node": {"Verb": "set", "Node": {"Node": "batch", "Address": "192.0.2.1"}}}`}
		for i := range 50 {
			ops = append(ops, fmt.Sprintf(`{"Service": {"Verb": "set", "Node": "batch", "Service": {"ID": "w%d", "Service": "batch-%d"}}},
				{"Check": {"Verb": "set", "Check": {"Node": "batch", "CheckID": "w%[1]d", "Name": "c", "ServiceID": "w%[1]d", "Status": "passing", "Output": "%04000[2]d"}}}`, i, n))
		}
		if status, _ := m.send(m.next(), m.token, "PUT", "txn", "["+strings.Join(ops, ",")+"]"); status != http.StatusOK {
			return
		}
		if status, _ := m.send(m.agents[n%len(m.agents)], m.token, "GET", fmt.Sprint("health/service/batch-", n), ""); status == http.StatusOK {
			releases++
		}
	})
}

// hangChecks registers 5,000 checks whose targets accept connections and never respond.
func (m *team) hangChecks() {
	for i := range 20 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			m.t.Fatal(err)
		}
		m.t.Cleanup(func() { l.Close() })
		check := fmt.Sprintf(`{"HTTP": "http://%s/", "Interval": "10m", "Timeout": "5m"}`, l.Addr())
		m.put("agent/service/register", fmt.Sprintf(`{"Name": "batch-hung-%d", "Address": "127.0.0.1", "Checks": [%s]}`, i, strings.Repeat(check+",", 249)+check))
	}
}
