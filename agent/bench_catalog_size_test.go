package agent_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog"
)

// sizedOperations are the discovery requests whose answers do not grow with the catalog. The requests of an
// operation are sent in turn. Those that begin with a record type are DNS queries, with their number of answers.
var sizedOperations = [][]string{
	{"A web.service.consul. 3"}, {"SRV web.service.consul. 3"}, {"A v1.web.service.consul. 1"}, {"A web-0.node.consul. 1"},
	{"A q.query.consul. 3"}, {"A near.query.consul. 3"}, {"PTR 1.1.168.192.in-addr.arpa. 1"},
	{"GET /v1/health/service/web?passing"}, {"GET /v1/health/service/web?near=web-1"}, {"GET /v1/health/service/web?pick=1"},
	{"GET /v1/health/service/none"}, {"GET /v1/health/checks/web"}, {"GET /v1/health/node/web-0"}, {"GET /v1/health/state/warning"},
	{"GET /v1/catalog/service/web"}, {"GET /v1/catalog/node/web-0"}, {"GET /v1/catalog/node-services/web-0"},
	{"GET /v1/catalog/why/web"}, {"GET /v1/query/q/execute"}, {"GET /v1/traffic/web"}, {"GET /v1/agent/health/service/name/own"},
	{`PUT /v1/catalog/register {"Node": "job", "Address": "192.168.2.1", "Service": {"Service": "web", "Address": "192.168.2.2"}}`,
		`PUT /v1/catalog/deregister {"Node": "job"}`},
	{`PUT /v1/agent/service/register {"Name": "job", "Check": {"TTL": "1h"}}`, "PUT /v1/agent/service/deregister/job"},
	{"PUT /v1/agent/check/fail/service:own", "PUT /v1/agent/check/pass/service:own"},
	{"PUT /v1/agent/service/maintenance/own?enable=true", "PUT /v1/agent/service/maintenance/own?enable=false"},
	{`PUT /v1/traffic/web {"Weights": [{"Tag": "v1", "Percent": 6}]}`, `PUT /v1/traffic/web {"Weights": [{"Tag": "v1", "Percent": 5}]}`},
}

// BenchmarkCatalogSize reports the CPU time of each discovery request in a catalog with 50,000
// other instances, divided by its CPU time in a catalog with 500.
func BenchmarkCatalogSize(b *testing.B) {
	small, large := startWithCatalog(b, 500), startWithCatalog(b, 50_000)
	for _, requests := range sizedOperations {
		few, many := clients(b, 1, dialOperation(small, requests)), clients(b, 1, dialOperation(large, requests))
		b.Run(strings.Join(strings.Fields(requests[0])[:2], " "), func(b *testing.B) {
			var ratios []float64
			for range rounds {
				ratios = append(ratios, measure(b, 2*b.N, many).cpu/measure(b, 2*b.N, few).cpu)
			}
			slices.Sort(ratios)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(ratios[rounds/2], "large/small")
		})
	}
}

func dialOperation(a *agenttest.Agent, requests []string) func() (authorizer, error) {
	fields := strings.Fields(requests[0])
	if qtype, ok := dns.StringToType[fields[0]]; ok {
		query, _ := new(dns.Msg).SetQuestion(fields[1], qtype).Pack()
		answers, _ := strconv.Atoi(fields[2])
		return dialDNSFor(a.DNS, query, uint16(answers))
	}
	return dialHTTP(a.HTTP, func(out []byte, serial uint64) []byte {
		method, rest, _ := strings.Cut(requests[int(serial-1)%len(requests)], " ")
		target, body, _ := strings.Cut(rest, " ")
		return fmt.Appendf(out, "%s %s HTTP/1.1\r\nHost: muster\r\nX-Consul-Token: %s\r\nContent-Length: %d\r\n\r\n%s",
			method, target, integration.UUID(1), len(body), body)
	})
}

func startWithCatalog(b *testing.B, others int) *agenttest.Agent {
	a := agenttest.Start(b, append(integration.DefaultDeny(), agenttest.OnDisk(b.TempDir()))...)
	fillCatalog(b, a, others)
	return a
}

// fillCatalog creates the objects of sizedOperations, and other instances, ten to a node.
func fillCatalog(b *testing.B, a *agenttest.Agent, others int) {
	token := integration.Grant(b, a, 1, `node_prefix "" { policy = "write" } service "web" { policy = "write" }
		service "own" { policy = "write" } service "job" { policy = "write" }`)
	if err := a.SetToken("dns", token); err != nil {
		b.Fatal(err)
	}
	var ops []string
	for i := range others {
		node := fmt.Sprint("n", i/10)
		if i%10 == 0 {
			ops = append(ops, fmt.Sprintf(`{"Node": {"Verb": "set", "Node": {"Node": %q, "Address": "10.1.%d.%d"}}}`, node, i>>8, i&255))
		}
		ops = append(ops,
			fmt.Sprintf(`{"Service": {"Verb": "set", "Node": %q, "Service": {"ID": "i%d", "Service": "s%d", "Address": "10.0.%d.%d", "Port": 80}}}`, node, i, i%(others/10), i>>8, i&255),
			fmt.Sprintf(`{"Check": {"Verb": "set", "Check": {"Node": %q, "CheckID": "c%d", "Name": "c", "ServiceID": "i%[2]d", "Status": "passing"}}}`, node, i))
	}
	for batch := range slices.Chunk(ops, 120) {
		a.Put(b, "/v1/txn", "["+strings.Join(batch, ",")+"]")
	}
	for i := range 3 {
		a.Put(b, "/v1/catalog/register", fmt.Sprintf(`{"Node": "web-%d", "Address": "192.168.0.%[1]d", "Check": {"Name": "c", "ServiceID": "web", "Status": "passing"},
			"Service": {"Service": "web", "Address": "192.168.1.%[1]d", "Port": 80, "Tags": ["v%[1]d"]}}`, i))
	}
	places := []catalog.Coordinate{{Node: "web-0"}, {Node: "web-1"}}
	for i := range others / 10 {
		places = append(places, catalog.Coordinate{Node: fmt.Sprint("n", i)})
	}
	for batch := range slices.Chunk(places, 100) {
		if err := a.ApplyOwn(b.Context(), &catalog.SetCoordinates{Coordinates: batch}); err != nil {
			b.Fatal(err)
		}
	}
	a.Put(b, "/v1/traffic/web", `{"Weights": [{"Tag": "v1", "Percent": 5}]}`)
	a.Put(b, "/v1/agent/service/register", `{"Name": "own", "Check": {"TTL": "1h", "Status": "passing"}}`)
	for _, query := range []string{`{"Name": "q", "Service": {"Service": "web"}}`, `{"Name": "near", "Service": {"Service": "web", "Near": "_ip"}}`} {
		if status, body, err := a.Do(b.Context(), "POST", "/v1/query", strings.NewReader(query)); status != 200 {
			b.Fatal(body, err)
		}
	}
}
