package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

// A prepared query may return an empty result only if all of its datacenters report no instances.
// While one datacenter does not respond, a client agent keeps that datacenter's cached instances,
// and no others.
func TestFailoverToSilentDatacenter(t *testing.T) {
	agenttest.Virtual(t, testFailoverToSilentDatacenter)
}

func testFailoverToSilentDatacenter(t *testing.T) {
	f := agenttest.StartFederation(t, 3, 1, 0)
	server, client := f[0].Servers[0], f[0].AddClient("c1")
	register := func(service string, datacenter int, status string) {
		expectReply(t, server, "PUT /v1/catalog/register", fmt.Sprintf(`{"Datacenter": "dc%d", "Node": %q, "Address": "192.0.2.%[1]d",
			"Service": {"Service": %[2]q}, "Check": {"Name": "up", "Status": %q}}`, datacenter, service, status), "HTTP 200")
	}
	services := []struct {
		name       string
		datacenter int
		// later is the status that the instance gets after the client agent has cached it.
		later string
		want  string
	}{
		{"silent", 3, "passing", "192.0.2.3"},
		{"local", 1, "critical", "SERVFAIL"},
		{"responding", 2, "critical", "SERVFAIL"},
		{"healthy", 2, "passing", "192.0.2.2"},
	}
	for _, s := range services {
		register(s.name, s.datacenter, "passing")
	}
	for _, name := range []string{"silent", "local", "responding", "healthy", "new", "gone"} {
		expectReply(t, server, "POST /v1/query", fmt.Sprintf(`{"Name": %q, "Service": {"Service": %[1]q, "Failover": {"Datacenters": ["dc2", "dc3"]}}}`, name), "HTTP 200")
	}
	for _, s := range services {
		expectReply(t, client, "A "+s.name+".query.consul.", "", fmt.Sprint("192.0.2.", s.datacenter))
	}
	expectReply(t, client, "GET /v1/query/silent/execute?cached", "", "192.0.2.3")
	// Change the instances in the other datacenter, and let the client agent serve the new results
	// just before the outage. It must keep serving those results, and not the earlier ones.
	register("gone", 3, "passing")
	expectReply(t, client, "A gone.query.consul.", "", "192.0.2.3")
	expectReply(t, client, "A new.query.consul.", "", "NXDOMAIN")
	register("gone", 3, "critical")
	register("new", 3, "passing")
	expectReply(t, client, "A gone.query.consul.", "", "NXDOMAIN")
	expectReply(t, client, "A new.query.consul.", "", "192.0.2.3")
	time.Sleep(time.Second)

	f.Isolate(f[2])
	for _, s := range services {
		if s.later != "passing" {
			register(s.name, s.datacenter, s.later)
			expectReply(t, client, "A "+s.name+".query.consul.", "", s.want)
		}
	}
	always := func(a *agenttest.Agent, name, want string) {
		t.Helper()
		if got := fmt.Sprint(a.Exchange("udp", new(dns.Msg).SetQuestion(name+".query.consul.", dns.TypeA))); !strings.Contains(got, want) {
			t.Fatalf("%s at %s: want %s, got %s", name, a.Name, want, got)
		}
	}
	for range 12 {
		for _, s := range services {
			always(client, s.name, s.want)
		}
		always(client, "new", "192.0.2.3")
		always(client, "gone", "SERVFAIL")
		always(server, "silent", "SERVFAIL")
		time.Sleep(10 * time.Second)
	}
	for _, a := range []*agenttest.Agent{server, client} {
		expectReply(t, a, "GET /v1/query/silent/execute", "", "HTTP 500", `failover to datacenter "dc3" failed`)
		expectReply(t, a, "GET /v1/agent/why/dns/local.query.consul", "", "SERVFAIL", "dc3")
	}
	for _, mode := range []string{"stale", "cached"} {
		expectReply(t, client, "GET /v1/query/silent/execute?"+mode, "", "HTTP 200", "192.0.2.3")
		expectReply(t, client, "GET /v1/query/local/execute?"+mode, "", "HTTP 500")
	}

	register("silent", 1, "passing")
	expectReply(t, client, "A silent.query.consul.", "", "192.0.2.1")
}
