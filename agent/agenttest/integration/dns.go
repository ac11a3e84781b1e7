package integration

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

// Lookup sends a query for A records.
func Lookup(t *testing.T, a *agenttest.Agent, name string) *dns.Msg {
	t.Helper()
	return exchange(t, a, name, dns.TypeA)
}

func exchange(t *testing.T, a *agenttest.Agent, name string, kind uint16) *dns.Msg {
	t.Helper()
	m, err := a.Exchange("udp", new(dns.Msg).SetQuestion(name, kind))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// PortWeights holds the weights of the discoverable instances by port.
type PortWeights map[int]int

// ExpectWeights waits until every source returns the wanted weights. A source is a DNS name, or the
// HTTP path of a health query or prepared query.
func ExpectWeights(t *testing.T, a *agenttest.Agent, want PortWeights, sources ...string) {
	t.Helper()
	for _, source := range sources {
		agenttest.Eventually(t, a.Name+" "+source, func() (err error) {
			got := PortWeights{}
			var result api.PreparedQueryExecuteResponse
			switch {
			case strings.HasPrefix(source, "/v1/query"):
				err = a.GetJSON(t.Context(), source, &result)
			case strings.HasPrefix(source, "/v1/"):
				err = a.GetJSON(t.Context(), source, &result.Nodes)
			default:
				reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion(source, dns.TypeSRV).SetEdns0(4096, false))
				if err != nil {
					return err
				}
				for _, rr := range reply.Answer {
					got[int(rr.(*dns.SRV).Port)] = int(rr.(*dns.SRV).Weight)
				}
			}
			for _, e := range result.Nodes {
				got[e.Service.Port] = e.Service.Weights.Passing
			}
			if err == nil && !maps.Equal(got, want) {
				err = fmt.Errorf("got %v, want %v", got, want)
			}
			return err
		})
	}
}
