package discovery_test

import (
	"fmt"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// While a client agent leaves the cluster, its DNS server must keep returning the instances of
// other nodes. It must never deny that the agent's own services exist, because the agent may be
// back in a moment and load balancers would act on that answer.
func TestDNSOfAnAgentThatLeaves(t *testing.T) { agenttest.Virtual(t, testDNSOfAnAgentThatLeaves) }

func testDNSOfAnAgentThatLeaves(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, agenttest.Each(func(name string) []agenttest.Option {
		return []agenttest.Option{agenttest.HCL(fmt.Sprintf(`services = [{ name = "shared" }, { name = "only-%s" }]`, name))}
	}))
	a := c.Clients[0]
	names := []string{"shared.service.consul.", "only-" + a.Name + ".service.consul.", a.Name + ".node.consul."}
	ask := func(name string) (*dns.Msg, error) {
		return a.Exchange("udp", new(dns.Msg).SetQuestion(name, dns.TypeA))
	}
	c.Eventually("the agent answers for its services", func() error {
		for _, name := range names {
			if m, err := ask(name); err != nil || len(m.Answer) == 0 {
				return fmt.Errorf("%s: %v, %v", name, m, err)
			}
		}
		return nil
	})
	left := make(chan error, 1)
	go func() { left <- a.Leave(t.Context()) }()
	for a.Running() {
		for _, name := range names {
			if m, err := ask(name); err == nil && m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeServerFailure {
				t.Fatalf("while the agent leaves, %s is answered with\n%v", name, m)
			}
		}
	}
	if err := <-left; err != nil {
		t.Error(err)
	}
}

// An agent must start forwarding DNS queries as soon as a reload adds a recursor.
func TestRecursorsComeWithAReload(t *testing.T) {
	other := agenttest.Start(t, agenttest.HCL(`domain = "example.com"`))
	a := agenttest.Start(t)
	const name = "n1.node.example.com."
	if reply := integration.Lookup(t, a, name); reply.Rcode != dns.RcodeRefused {
		t.Errorf("without recursors: got\n%v", reply)
	}
	cfg, err := a.Load(fmt.Sprintf(`recursors = [%q]`, other.DNS))
	if err != nil {
		t.Fatal(err)
	}
	if report, err := a.Reload(cfg); err != nil || len(report.Applied) != 1 || len(report.Restart) != 0 {
		t.Errorf("got %+v, %v", report, err)
	}
	if reply := integration.Lookup(t, a, name); len(reply.Answer) != 1 || !reply.RecursionAvailable {
		t.Errorf("with a recursor: got\n%v", reply)
	}
}
