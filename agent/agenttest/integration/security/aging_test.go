package security_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/backoff"
)

var agingHours = flag.Int("aging", 0, "virtual `hours` of TestAging, at least 4; it measures the process, so run it alone")

const (
	// agingPeriod replaces the retention and renewal periods of more than an hour.
	agingPeriod = 20 * time.Minute
	// agingStep is the time between two services or jobs.
	agingStep = 5 * time.Second
	// heapSteps is the number of steps between two measurements of the heap, which varies with Raft's buffers.
	heapSteps = 30
	// heapSlack is the growth in KiB that the heap of all agents together may show.
	heapSlack = 1024
	// maxDeletedTokens is the number of deleted tokens that the servers remember.
	maxDeletedTokens = 10_000
)

// TestAging looks for leaks in a long-running cluster. The live data has a constant size, but keeps
// getting new names.
func TestAging(t *testing.T) {
	if *agingHours < 4 {
		t.Skip("it takes minutes; run it with -aging=4")
	}
	agenttest.Virtual(t, testAging)
}

func testAging(t *testing.T) {
	c := startAging(t)
	c.fillDeletedTokens()
	c.fill()
	ctx, stop := context.WithCancel(t.Context())
	var observers sync.WaitGroup
	defer observers.Wait()
	defer stop()
	c.observe(ctx, &observers)

	const stepsPerPeriod, periodsPerHour = int(agingPeriod / agingStep), int(time.Hour / agingPeriod)
	var samples []map[string]int
	heap := make([]int, *agingHours) // the mean of each hour
	began := time.Now()
	for n := 0; len(samples) < *agingHours*periodsPerHour && !t.Failed(); n++ {
		c.service(n)
		c.job(n)
		c.stores(n)
		if n%(stepsPerPeriod/4) == 0 {
			c.host(n, n%(stepsPerPeriod/2) == 0)
		}
		if n%stepsPerPeriod == stepsPerPeriod/3 {
			c.operate(len(samples)%periodsPerHour == 0)
		}
		if hour := stepsPerPeriod * periodsPerHour; n == hour-1 {
			c.fillCached()
		} else if n < hour && n%(stepsPerPeriod/2) == 0 {
			c.readCached("steady", n > 0)
		}
		if n%(stepsPerPeriod*3/2) == 0 {
			c.readCached("db", false)
		}
		time.Sleep(time.Until(began.Add(time.Duration(n+1) * agingStep)))
		if (n+1)%heapSteps == 0 {
			heap[len(samples)/periodsPerHour] += heapKiB() * heapSteps / (stepsPerPeriod * periodsPerHour)
		}
		if (n+1)%stepsPerPeriod == 0 {
			samples = append(samples, c.sample())
		}
	}
	if t.Failed() {
		return
	}
	// The first half of the run fills the bounded caches. In the second half, the heap must stay
	// level, whereas a steady leak would keep growing.
	t.Log("heap in KiB", heap)
	if settled, last := heap[len(heap)/2-1], heap[len(heap)-1]; last > settled+heapSlack {
		t.Errorf("the heap grew from %d to %d KiB", settled, last)
	}
	for _, name := range slices.Sorted(maps.Keys(samples[len(samples)-1])) {
		var values []int
		for _, s := range samples {
			values = append(values, s[name])
		}
		t.Log(name, values)
		settled, last := slices.Max(values[:len(values)/2+1]), values[len(values)-1]
		if last > settled+settled/20+5 {
			t.Errorf("%s: grew from %d to %d", name, settled, last)
		}
	}
}

type agingCluster struct {
	*agenttest.Cluster
	t              *testing.T
	steady         []*agenttest.Agent
	options        []agenttest.Option
	ca, serverCert *certstest.Pair
	signJWT        func(service string) string
}

func startAging(t *testing.T) *agingCluster {
	c := &agingCluster{t: t, ca: certstest.NewAuthority(t, "ca")}
	c.serverCert = c.newServerCert()
	c.options = append(integration.DefaultDeny(), agenttest.Lifetime(agingPeriod), agenttest.Shrink(8), agenttest.HCL(fmt.Sprintf(`
		log_level = "error", encrypt = "MDEyMzQ1Njc4OWFiY2RlZg==", performance { raft_multiplier = 5 }
		reconnect_timeout = %q, discovery_cache_max_age = %[1]q, telemetry { prometheus_retention_time = %[1]q }
		limits { memory_bytes = 67108864 } # so that the caches fill within an hour
		raft_snapshot_threshold = 2000, raft_trailing_logs = 1000, etcd { auto_compaction = %[1]q }
		acl { tokens { dns = %[2]q, etcd = %[2]q, zookeeper = %[2]q } }
		tls { internal_rpc { ca_file = %[3]q, verify_server_hostname = true } }`, agingPeriod, integration.ManagementToken, c.ca.Cert)),
		agenttest.Each(func(name string) []agenttest.Option {
			if name[0] != 's' {
				return []agenttest.Option{agenttest.HCL(`auto_encrypt { tls = true }`)}
			}
			return []agenttest.Option{agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.HCL(fmt.Sprintf(`shared_node = "apps", auto_encrypt { allow_tls = true }
				tls { internal_rpc { cert_file = %q, key_file = %q, verify_incoming = true } }`, c.serverCert.Cert, c.serverCert.Key))}
		}))
	c.Cluster = agenttest.StartCluster(t, 3, 2, c.options...)
	c.steady = c.Agents()
	c.signJWT = addJWTMethod(t, c.Leader(), "jobs")
	return c
}

func (c *agingCluster) newServerCert() *certstest.Pair {
	return c.ca.Issue(c.t, "server.dc1.consul", certstest.Until(time.Now().Add(2*agingPeriod)))
}

func (c *agingCluster) agent(n int) *agenttest.Agent { return c.steady[n%len(c.steady)] }

// call sends a request ("METHOD PATH BODY") that must succeed at once, by default with the management token.
func (c *agingCluster) call(a *agenttest.Agent, format string, args ...any) integration.Response {
	c.t.Helper()
	parts := strings.SplitN(fmt.Sprintf(format, args...)+" ", " ", 3)
	path, query, _ := strings.Cut(parts[1], "?")
	if !strings.Contains(query, "token=") {
		query += "&token=" + integration.ManagementToken
	}
	r, err := integration.Try(c.t.Context(), a.Client(), parts[0], a.URL("/v1/"+path+"?"+query), strings.TrimSpace(parts[2]))
	if err != nil || r.Code != http.StatusOK || r.Body == "false" {
		c.t.Errorf("%s: %s at %s: %d %s, %v", time.Now().Format(time.TimeOnly), parts, a.Name, r.Code, r.Body, err)
	}
	return r
}

func created(r integration.Response) (object struct{ ID, SecretID string }) {
	_ = json.Unmarshal([]byte(r.Body), &object) // the next request fails without it
	return object
}

func (c *agingCluster) register(a *agenttest.Agent, name string, n int, token string) {
	c.call(a, `PUT agent/service/register?token=%s {"Name": %q, "ID": "%[2]s-%[3]d", "Tags": ["t%[3]d"], "Address": "10.0.%[4]d.%[5]d",
		"Check": {"TTL": "30s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}}`, token, name, n, n/256%256, n%256)
}

func (c *agingCluster) resolves(a *agenttest.Agent, name string, want int) error {
	got := len(integration.Lookup(c.t, a, name+".consul.").Answer)
	return integration.Check(got == want, "%s has %d addresses at %s, want %d", name, got, a.Name, want)
}

// fillDeletedTokens fills the table of deleted tokens. Log entries depend on that table's limit, so
// [agenttest.Shrink] cannot reduce the limit.
func (c *agingCluster) fillDeletedTokens() {
	for n := range maxDeletedTokens {
		token := integration.UUID(2e9 + n)
		c.call(c.Servers[0], `PUT acl/token {"AccessorID": %q, "SecretID": %[1]q}`, token)
		c.call(c.Servers[0], "DELETE acl/token/%s", token)
	}
}

// fill fills the bounded tables of recent events, coalesced queries, removed tags, revoked tokens,
// filters and recent locks. The test's normal load would take days to fill them.
func (c *agingCluster) fill() {
	session := created(c.call(c.Servers[0], `PUT session/create {"Behavior": "delete"}`)).ID
	defer c.call(c.Servers[0], "PUT session/destroy/%s", session)
	for n := range 4096 {
		token := integration.UUID(1e9 + n)
		c.call(c.Servers[0], `PUT acl/token {"AccessorID": %q, "SecretID": %[1]q, "ServiceIdentities": [{"ServiceName": "fill"}]}`, token)
		var requests sync.WaitGroup
		for _, a := range c.steady {
			requests.Go(func() { c.call(a, "PUT kv/fill/%d/lock?acquire=%s", n, session) })
			if n < 256 {
				c.call(a, "GET health/service/consul?filter=Service.Port!=%d", n)
			}
		}
		for _, a := range c.Clients {
			requests.Go(func() { c.call(a, "GET health/service/consul?token=%s", token) })
		}
		requests.Wait()
		c.call(c.agent(n), "PUT event/fire/fill-%d", n)
		c.call(c.Clients[n%2], "GET health/service/fill-%d", n)
		if n%256 == 0 {
			var tags []string
			for i := range 512 {
				tags = append(tags, fmt.Sprintf(`"t%d"`, n*2+i))
			}
			c.call(c.Servers[0], `PUT catalog/register {"Node": "fill", "Address": "192.0.2.1", "Service": {"Service": "fill", "Tags": [%s]}}`, strings.Join(tags, ","))
			c.call(c.Servers[0], `PUT catalog/deregister {"Node": "fill"}`)
		}
		time.Sleep(20 * time.Millisecond) // the pace of gossip
		c.call(c.Servers[0], "DELETE acl/token/%s", token)
	}
}

// fillCached fills the agents' tables of ?cached requests. A full table drops random entries, so no later request is sure to be a hit.
func (c *agingCluster) fillCached() {
	for n := range 8192 {
		for _, a := range c.steady {
			c.call(a, "GET health/service/steady?cached&tag=fill-%d", n)
		}
	}
}

// stream opens a change stream, and reads the initial states.
func (c *agingCluster) stream(ctx context.Context, a *agenttest.Agent, token string, watches ...string) *integration.Stream {
	s, err := integration.OpenStream(ctx, a, strings.Join(watches, "&"), "", token)
	if err != nil {
		c.t.Fatal(err)
	}
	for range watches {
		c.expectEvent(s, "state")
	}
	return s
}

func (c *agingCluster) expectEvent(s *integration.Stream, name string) {
	if e, _ := s.Next(); e.Name != name {
		c.t.Errorf("got the event %+v, want %s", e, name)
	}
}

// observe starts a service, a lock and a prefix, and fails the test if they change before ctx ends.
func (c *agingCluster) observe(ctx context.Context, observers *sync.WaitGroup) {
	owners := []*agenttest.Agent{c.Clients[0], c.Servers[0]}
	for i, a := range owners {
		c.register(a, "steady", i, integration.ManagementToken)
	}
	for i := range 20 { // a shared node postpones removals while most of its instances are silent
		c.call(owners[1], `PUT agent/service/register {"Name": "db", "ID": "db-%d", "Address": "10.1.0.%[1]d"}`, i)
	}
	session := created(c.call(owners[0], `PUT session/create {"TTL": "30s"}`)).ID
	c.call(owners[0], "PUT kv/config/lock?acquire=%s", session)
	c.call(owners[0], "PUT kv/config/shop/pool 10")
	time.Sleep(agingStep)
	for i, path := range []string{"kv/config/shop?keys", "kv/config/lock?", "health/service/steady?passing", "kv/config/shop/?recurse"} {
		observers.Go(func() {
			first := c.call(c.agent(i+1), "GET %s", path)
			for index := first.Header.Get("X-Consul-Index"); ctx.Err() == nil && !c.t.Failed(); {
				if r := c.call(c.agent(i+1), "GET %s&index=%s&wait=1m", path, index); ctx.Err() == nil && (r.Header.Get("X-Consul-Index") != index || r.Body != first.Body) {
					c.t.Errorf("%s changed from %v to %v", path, first, r)
				}
			}
		})
	}
	for _, a := range []*agenttest.Agent{c.Servers[1], c.Clients[1]} {
		stream := c.stream(ctx, a, integration.ManagementToken, "health=steady", "key=config/lock", "prefix=config/shop/")
		observers.Go(func() {
			defer stream.Body.Close()
			if e, open := stream.Next(); ctx.Err() == nil {
				c.t.Errorf("the steady stream at %s got %+v; open: %v", a.Name, e, open)
			}
		})
	}
	observers.Go(func() {
		for backoff.Sleep(ctx, 2*agingStep) {
			c.call(owners[0], "PUT session/renew/%s", session)
			for i, a := range owners {
				c.call(a, "PUT agent/check/pass/service:steady-%d", i)
			}
			for _, a := range c.steady {
				if err := c.resolves(a, "steady.service", len(owners)); err != nil {
					c.t.Error(err)
				}
			}
		}
	})
}

// service runs a service through its whole lifecycle, with its own token, prepared query, traffic
// policy, drain and readers.
func (c *agingCluster) service(n int) {
	a, reader, name, token := c.agent(n), c.agent(n/5), fmt.Sprint("web", n), integration.UUID(n+1)
	c.call(a, `PUT acl/token {"AccessorID": %q, "SecretID": %[1]q, "ServiceIdentities": [{"ServiceName": %q}]}`, token, name)
	c.register(a, name, n, token)
	c.Eventually("a new service resolves", func() error { return c.resolves(reader, name+".service", 1) })
	c.call(reader, "GET health/service/%s?cached&token=%s", name, token)
	c.call(reader, "GET health/service/%s?index=999999999&wait=20ms&token=%s", name, token)
	if n%3 == 0 {
		query := created(c.call(a, `POST query {"Name": %q, "Service": {"Service": %[1]q}}`, name)).ID
		c.Eventually("a new query resolves", func() error { return c.resolves(reader, name+".query", 1) })
		c.call(a, "DELETE query/%s", query)
		c.call(a, `PUT traffic/%s {"MinHealthyPercent": 50}`, name)
		c.call(a, "DELETE traffic/%s", name)
		c.call(a, `PUT drains {"Service": %q, "ServiceID": "%[1]s-%d", "Force": true}`, name, n)
		c.call(a, "DELETE drains?service=%s&id=%[1]s-%d", name, n)
	}
	if n%3 == 1 {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		stream := c.stream(ctx, reader, token, "health="+name)
		defer stream.Body.Close()
		c.call(a, "PUT agent/check/warn/service:%s-%d", name, n)
		c.expectEvent(stream, "change")
	}
	c.call(a, "PUT agent/service/deregister/%s-%d?token=%s", name, n, token)
	c.Eventually("an old service is gone", func() error { return c.resolves(reader, name+".service", 0) })
	c.call(a, "DELETE acl/token/%s", token)
}

// job logs in, and leaves its token, an instance and a lock to expire.
func (c *agingCluster) job(n int) {
	a := c.agent(n)
	token := created(c.call(a, `POST acl/login?token= {"AuthMethod": "jobs", "BearerToken": %q}`, c.signJWT("job"))).SecretID
	c.call(a, "GET health/service/steady?token=%s", token)
	session := created(c.call(a, `PUT session/create {"TTL": "10s", "Behavior": "delete"}`)).ID
	c.call(a, "PUT kv/config/s%d/lock?acquire=%s", n, session)
	if n%3 == 0 {
		c.register(a, "job", n, token)
		c.call(a, "PUT event/fire/job-%d", n)
	}
}

// stores takes an etcd lock whose lease expires, and creates an ephemeral znode.
func (c *agingCluster) stores(n int) {
	a := c.Servers[n%len(c.Servers)]
	a.PostEtcd(c.t, "/v3/lease/grant", fmt.Sprintf(`{"ID": %d, "TTL": 5}`, n+1))
	a.PostEtcd(c.t, "/v3/lock/lock", fmt.Sprintf(`{"name": %q, "lease": %d}`, base64.StdEncoding.EncodeToString(fmt.Append(nil, n%10)), n+1))
	if n%4 > 0 {
		return
	}
	conn, _, err := zk.Connect([]string{a.ZooKeeperAddr()}, 10*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithDialer(func(network, address string, _ time.Duration) (net.Conn, error) {
			return a.Dial(c.t.Context(), network, address)
		}))
	if err == nil {
		defer conn.Close()
		_, err = conn.Create(fmt.Sprint("/job-", n), nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	}
	if err != nil {
		c.t.Error(err)
	}
}

// host adds a client agent that runs an instance, and then leaves or fails.
func (c *agingCluster) host(n int, leaves bool) {
	a := c.AddClient(fmt.Sprint("host-", n), c.options...)
	c.register(a, "worker", n, integration.ManagementToken)
	c.Eventually("a new host's instance resolves", func() error { return c.resolves(a, fmt.Sprintf("t%d.worker.service", n), 1) })
	if leaves {
		c.call(a, "PUT agent/leave")
	}
	_ = a.Stop()  // the cleanup reports an error
	a.Agent = nil // otherwise the stopped agent would stay in the heap
}

// readCached checks whether the agents remember the previous ?cached request for a service.
func (c *agingCluster) readCached(service string, hit bool) {
	for _, a := range c.steady {
		if got := c.call(a, "GET health/service/%s?cached", service).Header.Get("X-Cache"); (got == "HIT") != hit {
			c.t.Errorf("%s at %s: X-Cache is %q", service, a.Name, got)
		}
	}
}

// operate does routine work, and resets the connections so that the current certificates are verified.
func (c *agingCluster) operate(transfer bool) {
	c.newServerCert().Replace(c.t, c.serverCert)
	for _, a := range c.steady {
		c.call(a, "PUT agent/reload")
		c.Net.Reset(c.Clients[1].Name, a.Name)
	}
	for _, path := range []string{"health/overview", "operator/doctor", "consumers/steady", "catalog/why/job"} {
		c.call(c.Clients[1], "GET %s", path)
	}
	if transfer {
		c.call(c.Clients[0], "POST operator/raft/transfer-leader")
	}
}

// sample returns the resource counts that must stop growing as the cluster ages.
func (c *agingCluster) sample() map[string]int {
	_, snapshot, err := c.Leader().Do(c.t.Context(), http.MethodGet, "/v1/snapshot", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	_, rows, err := state.InspectSnapshotFile(strings.NewReader(snapshot), state.InspectOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	figures := map[string]int{"goroutines": runtime.NumGoroutine()}
	for _, kind := range rows.Types {
		figures["rows of "+kind.Name] = kind.Count
	}
	for _, a := range c.steady {
		figures["metric series"] += strings.Count(c.call(a, "GET agent/metrics?format=prometheus").Body, "\nconsul_")
		figures["members"] += strings.Count(c.call(a, "GET agent/members").Body, `"Addr"`)
	}
	return figures
}

func heapKiB() int {
	var memory runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&memory)
	return int(memory.HeapAlloc >> 10)
}
