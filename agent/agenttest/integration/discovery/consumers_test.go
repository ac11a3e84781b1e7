package discovery_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/client"
)

// consumerIdle is the time after which a consumer counts as idle in these tests. It is short,
// because each second of a virtual cluster costs CPU time.
const consumerIdle = 5 * time.Second

func consumersAt(t *testing.T, a *agenttest.Agent, config api.Config, o client.ConsumerOptions) *client.Consumers {
	t.Helper()
	config.Address, config.HttpClient = a.HTTP, a.Client()
	muster, err := client.New(&config)
	if err != nil {
		t.Fatal(err)
	}
	if o.Idle == 0 {
		o.Idle = consumerIdle
	}
	if o.Grace == 0 {
		o.Grace = -1
	}
	result, err := muster.Consumers(t.Context(), "web", o)
	if err != nil {
		t.Errorf("%+v: %v", o, err)
		return &client.Consumers{}
	}
	return result
}

// expectConsumers checks whether r is confirmed. It also compares want with the beginnings of the
// descriptions of r's consumers, unknown agents and available instances, in that order.
func expectConsumers(t *testing.T, r *client.Consumers, confirmed bool, want ...string) {
	t.Helper()
	var got []string
	for _, c := range r.Consumers {
		got = append(got, strings.Join([]string{c.State, c.Node, c.Channel, c.Program, c.AccessorID}, " "))
	}
	for _, u := range r.Unknown {
		got = append(got, "unknown "+u.Node+": "+u.Reason)
	}
	for _, i := range r.Available {
		got = append(got, "available "+i.ID)
	}
	if r.Confirmed != confirmed || !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %t, %q; want %t, %q", r.Confirmed, got, confirmed, want)
	}
}

func waitFor(t *testing.T, a *agenttest.Agent, id string, wait time.Duration) *client.Consumers {
	t.Helper()
	return consumersAt(t, a, api.Config{}, client.ConsumerOptions{ID: id, Wait: wait})
}

// startWeb registers three instances of "web", and waits until every agent has recorded its
// consumers for at least consumerIdle.
func startWeb(t *testing.T, a *agenttest.Agent) {
	t.Helper()
	for i := 1; i <= 3; i++ {
		setWeb(t, a, i, "passing")
	}
	expectConsumers(t, waitFor(t, a, "", time.Minute), true)
}

func setWeb(t *testing.T, a *agenttest.Agent, n int, status string) {
	t.Helper()
	a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": "web", "ID": "web-%d", "Port": %[1]d},
		"Check": {"CheckID": "web-%[1]d", "Name": "up", "ServiceID": "web-%[1]d", "Status": %q}}`, n, status))
}

// readAs sends a request with a User-Agent, and returns the index of the response.
func readAs(ctx context.Context, a *agenttest.Agent, program, path string) (index string, err error) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, a.URL(path), nil)
	request.Header.Set("User-Agent", program)
	response, err := a.Client().Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response.Header.Get("X-Consul-Index"), err
}

// watchAs repeats a blocking query until stop is called.
func watchAs(t *testing.T, a *agenttest.Agent, program, path string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	index, err := readAs(ctx, a, program, path)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for err == nil {
			index, err = readAs(ctx, a, program, path+"&index="+index)
		}
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}

// every calls f now, and then repeatedly until the test ends.
func every(t *testing.T, interval time.Duration, f func()) {
	f()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-time.After(interval):
				f()
			case <-t.Context().Done():
				return
			}
		}
	}()
	t.Cleanup(func() { <-done })
}

func TestConsumerChannels(t *testing.T) { agenttest.Virtual(t, testConsumerChannels) }

func testConsumerChannels(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2)
	s, lb := c.Servers[0], c.Clients[0]
	startWeb(t, s)
	if _, body, err := s.Do(t.Context(), http.MethodPost, "/v1/query", strings.NewReader(`{"Name": "near", "Service": {"Service": "web"}}`)); err != nil {
		t.Fatal(body, err)
	}
	poll := func() {
		integration.Lookup(t, lb, "WEB.service.dc1.consul.")
		_, _ = lb.Exchange("tcp", new(dns.Msg).SetQuestion("near.query.consul.", dns.TypeSRV))
		for program, path := range map[string]string{
			"poll": "/v1/health/service/web", "query": "/v1/query/near/execute",
			"muster-cli": "/v1/health/service/web", "past": "/v1/health/service/web?at=1", "mesh": "/v1/health/connect/web", "empty": "/v1/health/service/web?tag=x",
		} {
			_, _ = readAs(t.Context(), lb, program, path)
		}
	}
	poll()
	// The results of the last three watches do not change when a check does. Their clients
	// acknowledge the new index only because the wait for consumers wakes them.
	watchAs(t, lb, "watch", "/v1/health/service/web?passing")
	watchAs(t, lb, "watch-catalog", "/v1/catalog/service/web?stale")
	watchAs(t, lb, "watch-empty", "/v1/health/service/web?stale&tag=x")
	watchAs(t, s, "watch-local", "/v1/catalog/service/web?")
	stream := integration.WatchChanges(t, lb, "health=web&passing", "", "")
	go func() { _, _ = io.Copy(io.Discard, stream.Body) }()
	watchers := []string{"current c1 HTTP watch ", "current c1 HTTP watch-catalog", "current c1 HTTP watch-empty", "current c1 HTTP stream", "current s1 HTTP watch-local"}
	pollers := func(state string) []string {
		return []string{state + " c1 DNS A", state + " c1 DNS SRV", state + " c1 HTTP poll", state + " c1 HTTP query"}
	}
	all := append(pollers("current"), watchers...)
	expectConsumers(t, waitFor(t, lb, "", 3*time.Second), true, all...)
	expectConsumers(t, waitFor(t, lb, "web-1", time.Second), false, append(slices.Clone(all), "available web-1")...)

	setWeb(t, s, 1, "critical")
	_, _ = lb.Exchange("udp", new(dns.Msg).SetQuestion("web.service.dc1.consul.", dns.TypeAAAA)) // has no instance
	ofCatalog, ofHealth := []string{"ignores-health c1 HTTP watch-catalog", "ignores-health s1 HTTP watch-local"}, []string{watchers[0], watchers[2], watchers[3]}
	expectConsumers(t, waitFor(t, lb, "web-1", 2*time.Second), false, slices.Concat(pollers("behind"), ofCatalog, ofHealth)...)
	polled := slices.Concat(ofCatalog, pollers("current"), ofHealth)
	poll()
	result := waitFor(t, lb, "web-1", consumerIdle) // outlasts the earlier polls
	if expectConsumers(t, result, true, polled...); result.Agents != 2 {
		t.Errorf("the wait asked %d agents, but one does not read the service", result.Agents)
	}
	result = waitFor(t, lb, "", 0)
	if expectConsumers(t, result, false, polled...); result.Agents != 3 {
		t.Errorf("the list asked %d agents", result.Agents)
	}

	// Deregister the instance, and then its node. The change stream sends no event for either, and
	// its client must still count as up to date.
	s.Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "web-1"}`)
	expectConsumers(t, waitFor(t, s, "web-1", time.Minute), true, append(slices.Clone(watchers), pollers("idle")...)...)
	s.Put(t, "/v1/catalog/deregister", `{"Node": "host"}`)
	s.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": "db"}}`)
	s.Put(t, "/v1/catalog/deregister", `{"Node": "host"}`) // raises the index of all services without instances
	poll()
	expectConsumers(t, waitFor(t, s, "", consumerIdle), true, all...)
}

func TestConsumersWaitOutlastsTTLAndGrace(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t, agenttest.HCL(`dns_config { service_ttl { "*" = "20s" } }`))
		startWeb(t, a)
		integration.Lookup(t, a, "web.service.consul.")
		began := time.Now()
		setWeb(t, a, 1, "critical")
		integration.Lookup(t, a, "web.service.consul.")
		expectConsumers(t, waitFor(t, a, "web-1", time.Second), false, "current", "unknown "+a.Name+": they may cache")
		options := client.ConsumerOptions{ID: "web-1", Wait: time.Minute, Grace: 4 * time.Second}
		expectConsumers(t, consumersAt(t, a, api.Config{}, options), true, "current")
		if took := time.Since(began); took < consumerIdle+24*time.Second || took > consumerIdle+25*time.Second {
			t.Errorf("confirmed after %v", took)
		}

		options.Wait = time.Second
		time.AfterFunc(2*time.Second, func() { setWeb(t, a, 1, "passing") })
		expectConsumers(t, consumersAt(t, a, api.Config{}, options), false, "current", "available web-1")

		// A client looks the service up after the wait has begun, but before the instance fails. It
		// must count as outdated, because it needs the list from after the failure.
		time.AfterFunc(time.Second, func() { integration.Lookup(t, a, "web.service.consul."); setWeb(t, a, 2, "critical") })
		expectConsumers(t, waitFor(t, a, "web-2", 15*time.Second), false, "behind")
	})
}

func TestConsumersWaitRejectsMistakes(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		expectConsumers(t, consumersAt(t, a, api.Config{}, client.ConsumerOptions{Wait: 2 * consumerIdle}), false, "unknown : no such instance")
		startWeb(t, a)
		integration.ExpectBody(t, a, "/v1/agent/why/dns/web.service.consul", "web-1") // an explanation does not count as a consumer
		expectConsumers(t, waitFor(t, a, "web1", time.Second), false, "unknown : no such instance")
		a.Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "web-1"}`)
		expectConsumers(t, waitFor(t, a, "web-1", time.Second), true)

		a.Put(t, "/v1/drains", `{"Service": "web", "ServiceID": "web-2"}`)
		a.Put(t, "/v1/catalog/deregister", `{"Node": "host", "ServiceID": "web-2"}`)
		snapshot := integration.AwaitResponse(t, a, "GET /v1/snapshot", http.StatusOK, "")
		a.Put(t, "/v1/snapshot", snapshot) // ends the history
		expectConsumers(t, waitFor(t, a, "web-2", time.Minute), true)
	})
}

// Abandoned waits must not use up the server's limit of 256.
func TestConsumersWaitEndsWithItsCaller(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 1).Clients[0]
		startWeb(t, a)
		for range 260 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			if _, err := readAs(ctx, a, "deploy", "/v1/consumers/web?id=web-1&wait=1h"); err == nil {
				t.Fatal("the wait has ended by itself")
			}
			cancel()
		}
		expectConsumers(t, waitFor(t, a, "", 0), false)
	})
}

func TestConsumersOfFaultyAgents(t *testing.T) { agenttest.Virtual(t, testConsumersOfFaultyAgents) }

func testConsumersOfFaultyAgents(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2)
	s, lb := c.Servers[0], c.Clients[0]
	startWeb(t, s)
	integration.Lookup(t, lb, "web.service.consul.")
	c.Clients[1].Renew() // it does not read the service
	expectConsumers(t, waitFor(t, s, "", time.Second), true, "current c1")

	c.Net.Part([]string{"c1"}, []string{"s1", "c2"})
	setWeb(t, s, 1, "critical")
	expectConsumers(t, waitFor(t, s, "web-1", time.Second), false, "unknown c1")
	expectConsumers(t, waitFor(t, s, "", 0), false, "unknown c1")
	c.Net.Heal()

	lb.Renew()
	expectConsumers(t, waitFor(t, s, "web-1", time.Second), false, "unknown c1: the agent's records reach back")
	expectConsumers(t, waitFor(t, s, "web-1", time.Minute), true)
}

// A wait for consumers must continue whichever server is partitioned: the server that collects the
// agents' reports, the leader, or another server.
func TestConsumersWaitSurvivesFailover(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1)
		lb := c.Clients[0]
		startWeb(t, lb)
		every(t, 2*time.Second, func() { _, _ = lb.Exchange("udp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA)) })
		for i, lost := range c.Servers {
			results := make(chan *client.Consumers)
			go func() { results <- waitFor(t, lb, fmt.Sprint("web-", i+1), time.Minute) }()
			expectConsumers(t, waitFor(t, lb, fmt.Sprint("web-", i+1), time.Second), false, "current c1", "available")
			others := integration.Without(c.Servers, lost)
			c.Net.Part([]string{lost.Name}, []string{"c1", others[0].Name, others[1].Name})
			agenttest.Eventually(t, "a write", func() error { return others[0].WriteKey(t.Context(), "k", "v") })
			setWeb(t, others[0], i+1, "critical")
			expectConsumers(t, <-results, true, "current c1")
			c.Net.Heal()
			agenttest.Eventually(t, "the server's return", func() error {
				r := waitFor(t, lb, "", 0)
				return integration.Check(r.Agents == 4 && len(r.Unknown) == 0, "got %+v", r)
			})
			expectConsumers(t, waitFor(t, lb, "", time.Minute), true, "current c1")
		}
	})
}

func TestConsumersListSurvivesBrokenConnection(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 2)
		lb := c.Clients[0]
		startWeb(t, lb)
		c.Net.Part([]string{"c2"}, []string{"s1"}) // the list waits for this agent
		results := make(chan *client.Consumers)
		go func() { results <- waitFor(t, lb, "", 0) }()
		select {
		case r := <-results:
			t.Fatalf("the list ended before the connection broke: %+v", r)
		case <-time.After(100 * time.Millisecond):
		}
		c.Net.Reset("c1", "s1")
		expectConsumers(t, <-results, false, "unknown c2")
	})
}

func TestConsumersInOtherDatacenters(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 2, 1, 1)
		here, there := f[0].Servers[0], f[1].Clients[0]
		startWeb(t, here)
		integration.Lookup(t, here, "web.service.consul.")
		integration.Lookup(t, there, "db.service.dc1.consul.")
		options := client.ConsumerOptions{Wait: time.Second}
		expectConsumers(t, consumersAt(t, there, api.Config{Datacenter: "dc1"}, options), true, "current "+here.Name)

		stop := watchAs(t, there, "remote", "/v1/health/service/web?dc=dc1")
		integration.Lookup(t, f[1].Servers[0], "web.service.dc1.consul.")
		expectConsumers(t, waitFor(t, there, "", 0), false)
		options.Wait = consumerIdle / 2
		expectConsumers(t, consumersAt(t, there, api.Config{Datacenter: "dc1"}, options), false, "current", "unknown : another datacenter")
		if r := waitFor(t, here, "", 2*consumerIdle); !r.Confirmed || len(r.Absent) != 1 {
			t.Errorf("after a longer wait: got %+v", r)
		}
		stop()
		expectConsumers(t, waitFor(t, here, "", time.Minute), true, "current")
	})
}

func TestConsumersACLs(t *testing.T) { agenttest.Virtual(t, testConsumersACLs) }

func testConsumersACLs(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
	s, lb := c.Servers[0], c.Clients[0]
	const reads, writes = `service "web" { policy = "read" } node_prefix "" { policy = "read" }`, `service "web" { policy = "write" } `
	reader, owner := integration.Grant(t, s, 1, reads), integration.Grant(t, s, 2, writes)
	setWeb(t, s, 1, "passing")
	watchAs(t, lb, "shop", "/v1/health/service/web?token="+reader)
	watchAs(t, lb, "denied", "/v1/health/service/web?")
	for rules, want := range map[string][]string{
		"":                                   {"current  HTTP  ", "available "},
		`acl = "read"`:                       {"current  HTTP  ", "available "},
		`node_prefix "" { policy = "read" }`: {"current c1 HTTP shop ", "available web-1"},
		`node "c1" { policy = "read" } acl = "read"`: {"current c1 HTTP shop " + reader, "available "},
	} {
		integration.Grant(t, s, 2, writes+rules)
		r := consumersAt(t, lb, api.Config{Token: owner}, client.ConsumerOptions{ID: "web-1"})
		expectConsumers(t, r, false, want...)
		shown := fmt.Sprint(r.Consumers, r.Available)
		if strings.Contains(shown, reader) != strings.Contains(want[0], reader) || strings.Contains(shown, "web-1") != strings.Contains(want[1], "web-1") ||
			(r.Consumers[0].Address != "") != strings.Contains(want[0], "c1") {
			t.Errorf("%s: got %s", rules, shown)
		}
	}
	expectDenied := func(token string, within time.Duration) {
		t.Helper()
		began := time.Now()
		status, body, err := lb.Do(t.Context(), http.MethodGet, "/v1/consumers/web?id=web-1&wait=3s&token="+token, nil)
		if status != http.StatusForbidden || time.Since(began) > within {
			t.Errorf("got %d %s, %v after %v", status, body, err, time.Since(began))
		}
	}
	expectDenied(reader, time.Second)
	time.AfterFunc(time.Second, func() { integration.Grant(t, s, 2, reads) })
	expectDenied(owner, time.Minute)
}
