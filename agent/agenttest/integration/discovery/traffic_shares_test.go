package discovery_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"

	eds "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// fractions maps each instance's number to its share of the traffic. The number serves as the
// instance's port, its ID and the last byte of its address.
type fractions map[int]float64

// normalized turns weights into fractions. If all weights are zero, they count as equal.
func (f fractions) normalized() fractions {
	total := 0.0
	for _, weight := range f {
		total += weight
	}
	for i, weight := range f {
		if f[i] = weight / total; total == 0 {
			f[i] = 1 / float64(len(f))
		}
	}
	return f
}

// channels reads one service through every API in which an agent publishes traffic shares.
type channels struct {
	t       *testing.T
	a       *agenttest.Agent
	xds     discovery.AggregatedDiscoveryServiceClient
	service string
}

// TestChannelsAgreeOnShares verifies that all APIs distribute traffic in the same way. Package
// health tests the rules of the distribution itself.
func TestChannelsAgreeOnShares(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testChannelsAgreeOnShares)
}

func testChannelsAgreeOnShares(t *testing.T) {
	const draws = 60
	a := agenttest.Start(t, agenttest.XDS(), agenttest.HCL(`log_level = "warn" locality { region = "r" zone = "a" }`))
	conn, err := grpc.NewClient("passthrough:///"+a.XDSAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return a.Dial(ctx, "tcp", address) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for seed := range uint64(60) {
		c := channels{t, a, discovery.NewAggregatedDiscoveryServiceClient(conn), fmt.Sprint("s", seed)}
		policy, statuses := c.register(rand.New(rand.NewPCG(seed, 0)))
		want := c.reported("/v1/shares/")
		compare := func(name string, got fractions, tolerance func(share float64) float64) {
			for i := range statuses {
				if math.Abs(got[i]-want[i]) > tolerance(want[i]) {
					t.Errorf("seed %d, %s: got %v, want %v\npolicy %v, statuses %v", seed, name, got, want, policy, statuses)
					return
				}
			}
		}
		exactly := func(float64) float64 { return 0.001 }
		roughly := func(share float64) float64 {
			return 6*math.Sqrt(max(share*(1-share), 0)/draws) + 5*math.Ceil(share)/draws
		}
		compare("why", c.reported("/v1/catalog/why/"), exactly)
		compare("SRV", c.srv(".weighted.consul."), exactly)
		compare("xDS", c.endpoints(), exactly)
		compare("A", sample(draws, c.address), roughly)
		compare("pick", sample(draws, c.pick), roughly)
		if policy["PreferZone"] == true || policy["MinHealthyPercent"] != 0 {
			continue // the remaining channels have no zone, or do not fail open
		}
		compare("prepared query", c.listed("/v1/query/"+c.service+"/execute"), exactly)
		compare("prepared query over DNS", c.srv(".query.consul."), exactly)
		if !slices.Contains(statuses, api.HealthWarning) {
			compare("?passing", c.listed("/v1/health/service/"+c.service+"?passing"), exactly)
		}
	}
}

// register creates a random service with a policy and a prepared query.
func (c channels) register(r *rand.Rand) (policy map[string]any, statuses []string) {
	for i := range 2 + r.IntN(6) {
		status := []string{"passing", "passing", "passing", "warning", "critical"}[r.IntN(5)]
		statuses = append(statuses, status)
		c.a.Put(c.t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "%s-%d", "Address": "10.0.0.%[2]d", "Check": {"Name": "up", "Status": %q},
			"Service": {"Service": %[1]q, "ID": "%[2]d", "Port": %[4]d, "Tags": [%q], "Locality": {"Region": "r", "Zone": "%c"}, "Weights": {"Passing": %d, "Warning": %d}}}`,
			c.service, i, status, firstPort+i, []string{"canary", "old", "stable", "stable"}[r.IntN(4)], 'a'+r.IntN(3), 1+r.IntN(100), r.IntN(3)*r.IntN(20)))
	}
	rules := []map[string]any{{"Tag": "canary", "Percent": 5}, {"Tag": "old", "Percent": r.IntN(96)}, {"Tag": "old", "Weight": r.IntN(2) * 7}, {"Weight": 300}}
	rules = slices.DeleteFunc(rules, func(map[string]any) bool { return r.IntN(2) == 0 })
	policy = map[string]any{"Weights": rules, "PreferZone": r.IntN(3) == 0, "MinHealthyPercent": r.IntN(3) / 2 * 80}
	body, _ := json.Marshal(policy)
	c.a.Put(c.t, "/v1/traffic/"+c.service, string(body))
	query := fmt.Sprintf(`{"Name": %q, "Service": {"Service": %[1]q}}`, c.service)
	if status, text, err := c.a.Do(c.t.Context(), "POST", "/v1/query", strings.NewReader(query)); status != 200 {
		c.t.Fatal(text, err)
	}
	return policy, statuses
}

const firstPort = 9000

func (c channels) get(path string, into any) {
	if err := c.a.GetJSON(c.t.Context(), path, into); err != nil {
		c.t.Fatal(err)
	}
}

func (c channels) reported(path string) fractions {
	var response struct {
		Instances []struct {
			ServiceID int `json:",string"`
			Share     float64
		}
	}
	c.get(path+c.service, &response)
	got := fractions{}
	for _, i := range response.Instances {
		got[i.ServiceID] = i.Share
	}
	return got
}

func (c channels) listed(path string) fractions {
	var result api.PreparedQueryExecuteResponse
	if strings.HasPrefix(path, "/v1/query") {
		c.get(path, &result)
	} else {
		c.get(path, &result.Nodes)
	}
	got := fractions{}
	for _, e := range result.Nodes {
		weights := map[string]int{api.HealthPassing: e.Service.Weights.Passing, api.HealthWarning: min(e.Service.Weights.Warning, e.Service.Weights.Passing)}
		got[e.Service.Port-firstPort] = float64(weights[e.Checks.AggregatedStatus()])
	}
	return got.normalized()
}

func (c channels) resolve(suffix string, kind uint16) []dns.RR {
	reply, err := c.a.Exchange("udp", new(dns.Msg).SetQuestion(c.service+suffix, kind).SetEdns0(4096, false))
	if err != nil {
		c.t.Fatal(err)
	}
	return reply.Answer
}

func (c channels) srv(suffix string) fractions {
	got := fractions{}
	for _, rr := range c.resolve(suffix, dns.TypeSRV) {
		got[int(rr.(*dns.SRV).Port)-firstPort] = float64(rr.(*dns.SRV).Weight)
	}
	return got.normalized()
}

func (c channels) endpoints() fractions {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	stream, err := c.xds.StreamAggregatedResources(ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	_ = stream.Send(&discovery.DiscoveryRequest{TypeUrl: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment", ResourceNames: []string{c.service}})
	var assignment eds.ClusterLoadAssignment
	if response, err := stream.Recv(); err != nil || response.Resources[0].UnmarshalTo(&assignment) != nil {
		c.t.Fatal(response, err)
	}
	got := fractions{}
	for _, locality := range assignment.Endpoints {
		for _, e := range locality.LbEndpoints {
			if locality.Priority == 0 { // gRPC follows only the weights of localities
				got[int(e.GetEndpoint().Address.GetSocketAddress().GetPortValue())-firstPort] = float64(locality.LoadBalancingWeight.Value) / float64(len(locality.LbEndpoints))
			}
		}
	}
	return got.normalized()
}

func (c channels) address() (drawn []int) {
	for _, rr := range c.resolve(".weighted.consul.", dns.TypeA) {
		drawn = append(drawn, int(rr.(*dns.A).A.To4()[3]))
	}
	return drawn
}

func (c channels) pick() []int {
	return slices.Collect(maps.Keys(c.listed("/v1/health/service/" + c.service + "?pick=1")))
}

func sample(draws int, draw func() []int) fractions {
	got := fractions{}
	for range draws {
		for _, i := range draw() {
			got[i] += 1 / float64(draws)
		}
	}
	return got
}
