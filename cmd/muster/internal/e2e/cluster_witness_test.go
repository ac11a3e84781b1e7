package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	// steady is the name of a service that has one passing instance on every agent.
	steady = "steady"
	// dnsLimit is how long a witness waits for a DNS answer. It allows for a busy machine.
	dnsLimit = 5 * time.Second
	// witnessInterval is the time between two queries to one agent.
	witnessInterval = 50 * time.Millisecond
)

// witness continuously queries every agent's DNS server for the service steady, which has one
// instance on each agent. Each reply must contain all instances, except that of an agent that the
// test has marked as away.
type witness struct {
	fleet  *proctest.Cluster
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu     sync.Mutex
	away   *proctest.Agent
	turn   int // number of changes to away
	failed []agenttest.Failure
	looks  int
}

// startWitness registers an instance on each agent, and starts the DNS queries.
func startWitness(t *testing.T, f *proctest.Cluster) *witness {
	t.Helper()
	for i, v := range f.Agents() {
		registerSteady(t, v, i)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &witness{fleet: f, cancel: cancel}
	t.Cleanup(w.stop)
	w.await(t)
	for _, v := range f.Agents() {
		w.group.Go(func() {
			tick := time.NewTicker(witnessInterval)
			defer tick.Stop()
			for ctx.Err() == nil {
				w.look(v)
				<-tick.C
			}
		})
	}
	return w
}

// registerSteady registers two services with an agent. The instance of steady has a TTL check,
// whose status the agent must restore from disk after a restart. The service "probed" has a TCP
// check, which the agent runs again.
func registerSteady(t *testing.T, v *proctest.Agent, number int) {
	t.Helper()
	for _, s := range []*api.AgentServiceRegistration{
		{Name: steady, Port: steadyPort(number), Check: &api.AgentServiceCheck{CheckID: "said", TTL: "1000h"}},
		{Name: "probed", Tags: []string{v.Name}, Check: &api.AgentServiceCheck{CheckID: "probed", TCP: v.Address(), Interval: "1s"}},
	} {
		if err := v.Client.Agent().ServiceRegister(s); err != nil {
			t.Fatal(err)
		}
	}
	if err := v.Client.Agent().UpdateTTL("said", "by "+v.Name, api.HealthPassing); err != nil {
		t.Fatal(err)
	}
}

// steadyPort returns the port of the steady instance on the agent with the given index in the
// cluster.
func steadyPort(number int) int { return number + 1 }

// stop ends the DNS queries, and waits for their goroutines.
func (w *witness) stop() {
	w.cancel()
	w.group.Wait()
}

// excuse marks agent v as away, so that its instance may be missing from DNS. If v is nil, no agent
// is away.
func (w *witness) excuse(v *proctest.Agent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.away = v
	w.turn++
}

// await waits until all agents know all instances.
func (w *witness) await(t *testing.T) {
	t.Helper()
	for _, v := range w.fleet.Agents() {
		eventually(t, settleLimit, "the DNS of "+v.Name+" knows all instances", func(ctx context.Context) error {
			return w.ask(ctx, v, nil)
		})
	}
}

// look queries the agent at, unless it is marked as away. It records a failure only if excuse was
// not called during the query.
func (w *witness) look(at *proctest.Agent) {
	w.mu.Lock()
	turn, away := w.turn, w.away
	w.mu.Unlock()
	if at == away {
		return
	}
	err := w.ask(context.Background(), at, away)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.looks++
	if err != nil && turn == w.turn {
		w.failed = append(w.failed, agenttest.Failure{Agent: at.Name, Text: err.Error()})
	}
}

// ask returns an error unless the DNS server of the agent at returns every agent's instance. The
// instance of the agent away may be missing.
func (w *witness) ask(ctx context.Context, at, away *proctest.Agent) error {
	question := new(dns.Msg)
	question.SetQuestion(steady+".service.consul.", dns.TypeSRV)
	client := &dns.Client{Net: "tcp", Timeout: dnsLimit}
	reply, _, err := client.ExchangeContext(ctx, question, at.DNSAddress())
	if err != nil {
		return err
	}
	for i, v := range w.fleet.Agents() {
		has := func(r dns.RR) bool {
			s, ok := r.(*dns.SRV)
			return ok && int(s.Port) == steadyPort(i)
		}
		if v != away && !slices.ContainsFunc(reply.Answer, has) {
			return fmt.Errorf("DNS answers %s with %d instances, but not that of %s", dns.RcodeToString[reply.Rcode], len(reply.Answer), v.Name)
		}
	}
	return nil
}

// take returns the failures that were recorded since the previous call.
func (w *witness) take() []agenttest.Failure {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.failed
	w.failed = nil
	return taken
}
