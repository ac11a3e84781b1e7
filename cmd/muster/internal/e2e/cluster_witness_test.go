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
	// steady is a service of which every agent has an instance, that passes.
	steady = "steady"
	// dnsLimit is how long a witness waits for an answer; a busy machine is slow.
	dnsLimit = 5 * time.Second
	// witnessInterval is the time between two queries to one agent.
	witnessInterval = 50 * time.Millisecond
)

// witness asks the DNS of every agent of a fleet all the time for the instances of
// steady. Those of all agents are to be there but those of one that is away.
type witness struct {
	fleet  *proctest.Cluster
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu     sync.Mutex
	away   *proctest.Agent
	turn   int // how often that has changed
	failed []agenttest.Failure
	looks  int
}

// startWitness registers the instances and begins to look.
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

// registerSteady registers the instance of an agent, with a state that an agent keeps on
// disk, and another service whose state it finds out again.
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

// steadyPort is the port of the instance of an agent, by the agent's place in the fleet.
func steadyPort(number int) int { return number + 1 }

// stop ends the looking.
func (w *witness) stop() {
	w.cancel()
	w.group.Wait()
}

// excuse says which agent is away; nil is none.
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

// look asks an agent that is there, and remembers what is wrong if nobody left or came
// back meanwhile.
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

// ask wants an agent to know the instances of all agents but one.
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

// take returns what was wrong since it was last asked.
func (w *witness) take() []agenttest.Failure {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.failed
	w.failed = nil
	return taken
}
