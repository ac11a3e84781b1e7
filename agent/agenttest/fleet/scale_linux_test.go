package fleet

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/rpc"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/gossip"
)

const (
	startRate = 150 // agents per second
	// changeInterval is the mean time between two changes of an agent's check.
	changeInterval = 10 * time.Minute
	largeChanges   = 10
)

// cluster holds three real servers, of which the first is the leader, and the worker processes that
// simulate the client agents.
type cluster struct {
	b       *testing.B
	servers []*proctest.Agent
	members []gossip.Member
	workers []*rpc.Client
	rounds  Rounds
	term    int
	surveys sync.Map // the surveys that were already passed to the agents

	exchanges exchangeResponder
}

// BenchmarkScale measures the load that simulated agents put on three servers in these phases:
//
//   - the start of the agents, and the steady state;
//   - a change of the large service;
//   - listing consumers, and waiting for them;
//   - requests for the cluster's status;
//   - the loss of all connections;
//   - the loss of the leader.
func BenchmarkScale(b *testing.B) {
	if *agents%instances != 0 {
		b.Fatalf("-agents=%d must be a multiple of %d", *agents, instances)
	}
	c := newCluster(b)
	c.startAgents()
	c.surveyConsumers() // before the resolver, which the leader may not know as a member: simulated agents pass no gossip on
	c.watchStatus()
	resolver := startResolver(b)
	cpu, traffic := c.phase("change", func() {
		for range largeChanges {
			c.changeLargeService()
			await(b, c.current)
		}
	})
	report(b, "change-cpu-µs/agent", float64(cpu.Microseconds())/largeChanges/float64(*agents))
	report(b, "change-B/agent", float64(traffic.Bytes)/largeChanges/float64(*agents))
	c.phase("steady", func() {
		tick := time.Tick(changeInterval / time.Duration(*agents))
		for began := time.Now(); time.Since(began) < *steady; <-tick {
			agent := 1 + rand.IntN(*agents-1)
			if agent%instances != 0 { // the checks of those agents mark the rounds
				must(b, c.call("Update", Change{[]int{agent}, "app", time.Now().String()}))
			}
			if agent < *large {
				must(b, c.call("Update", Change{[]int{agent}, largeService + "0", time.Now().String()}))
			}
		}
	})
	c.phase("reconnect", func() {
		must(b, c.call("Reconnect", 0))
		c.changeEveryService()
	})
	leader := c.servers[0]
	c.servers = c.servers[1:]
	defer resolver.watch("failover")()
	c.phase("failover", func() {
		leader.Signal(b, os.Kill)
		time.Sleep(2 * time.Second) // until gossip would report the crash
		alive := slices.DeleteFunc(slices.Clone(c.members), func(m gossip.Member) bool { return m.Addr.String() == leader.IP })
		must(b, c.call("SetServers", alive))
		c.changeEveryService()
	})
}

func newCluster(b *testing.B) *cluster {
	c := &cluster{b: b}
	for i := range 3 {
		c.servers = append(c.servers, start(b, serverAddr(i), "-server", "-bootstrap-expect=3",
			`-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "`+managementToken+`" agent = "`+managementToken+`" } }`))
	}
	await(b, func() error { return lists(c.servers[0], "/v1/catalog/service/consul", len(c.servers)) })
	acls := c.servers[0].Client.ACL()
	policy, _, err := acls.PolicyCreate(&api.ACLPolicy{Name: "agents", Rules: `node_prefix "" { policy = "write" } service_prefix "" { policy = "write" }`}, nil)
	must(b, err)
	_, _, err = acls.TokenCreate(&api.ACLToken{SecretID: agentToken, Policies: []*api.ACLLink{{ID: policy.ID}}}, nil)
	must(b, err)
	var members []gossip.Member
	must(b, get(c.servers[0], "/v1/agent/members", &members))
	for i := range members {
		members[i].ID = members[i].Tags["id"]
	}
	c.members = members
	c.elections()
	for range (*agents + agentsPerWorker - 1) / agentsPerWorker {
		c.workers = append(c.workers, startWorker(b))
	}
	answerProbes(b, func(message []byte) {
		c.passQuestion(message)
		c.passSurvey(message)
	}, c.exchanges.serve)
	must(b, c.call("SetServers", members))
	return c
}

func (c *cluster) startAgents() {
	b := c.b
	c.phase("members", func() {
		for _, s := range c.servers {
			announce(b, s, memberState(false))
		}
		await(b, func() error { return lists(c.servers[0], "/v1/catalog/nodes", *agents+len(c.servers)) })
	})
	c.phase("start", func() {
		began := time.Now()
		for batch := range slices.Chunk(everyNth(1), instances) {
			time.Sleep(time.Until(began.Add(time.Duration(batch[0]) * time.Second / startRate)))
			must(b, c.workers[batch[0]/agentsPerWorker].Call("Worker.Start", batch, nil))
		}
		await(b, func() error { return lists(c.servers[0], "/v1/health/state/passing", 2**agents+*large+len(c.servers)) })
		c.changeEveryService()
	})
}

// phase calls run, and reports as benchmark metrics how long it took, the CPU time of all servers,
// and the memory of the largest server.
func (c *cluster) phase(name string, run func()) (time.Duration, Traffic) {
	earlier := c.traffic()
	before, _ := usage(c.b, c.servers...)
	began := time.Now()
	slowest := c.watchLatency()
	run()
	report(c.b, name+"-stall-ms", float64(slowest().Milliseconds()))
	after, memory := usage(c.b, c.servers...)
	report(c.b, name+"-s", time.Since(began).Seconds())
	report(c.b, name+"-cpu-ms", float64((after - before).Milliseconds()))
	report(c.b, name+"-MiB", memory)
	report(c.b, name+"-elections", float64(c.elections()))
	traffic := c.traffic()
	traffic.Connections, traffic.Bytes = traffic.Connections-earlier.Connections, traffic.Bytes-earlier.Bytes
	report(c.b, name+"-connections/agent", float64(traffic.Connections)/float64(*agents))
	report(c.b, name+"-tag-changes/agent", float64(traffic.TagChanges-earlier.TagChanges)/float64(*agents))
	return after - before, traffic
}

func (c *cluster) traffic() (total Traffic) {
	for _, w := range c.workers {
		var part Traffic
		must(c.b, w.Call("Worker.Traffic", 0, &part))
		total.Connections, total.Bytes = total.Connections+part.Connections, total.Bytes+part.Bytes
		total.TagChanges += part.TagChanges
	}
	return total
}

// watchLatency polls the servers until the returned function is called. That function returns the
// longest response time, which approximates the longest delay of a Raft heartbeat.
func (c *cluster) watchLatency() func() time.Duration {
	ctx, cancel := context.WithCancel(c.b.Context())
	slowest := make([]time.Duration, len(c.servers))
	var group sync.WaitGroup
	for i, s := range c.servers {
		group.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				began := time.Now()
				_ = get(s, "/v1/status/leader", new(string))
				slowest[i] = max(slowest[i], time.Since(began))
			}
		})
	}
	return func() time.Duration {
		cancel()
		group.Wait()
		return slices.Max(slowest)
	}
}

// elections returns the number of Raft terms since the last call, and moves the leader to the front.
func (c *cluster) elections() int {
	before := c.term
	for i, s := range c.servers {
		var self struct {
			Stats struct{ Raft struct{ State, Term string } }
		}
		must(c.b, get(s, "/v1/agent/self", &self))
		term, err := strconv.Atoi(self.Stats.Raft.Term)
		must(c.b, err)
		c.term = max(c.term, term)
		if self.Stats.Raft.State == "Leader" {
			c.servers[0], c.servers[i] = s, c.servers[0]
		}
	}
	return c.term - before
}

// call calls the named RPC method of all worker processes concurrently, and returns their errors
// joined.
func (c *cluster) call(method string, arg any) error {
	errs := make([]error, len(c.workers))
	var group sync.WaitGroup
	for i, w := range c.workers {
		group.Go(func() { errs[i] = w.Call("Worker."+method, arg, nil) })
	}
	group.Wait()
	return errors.Join(errs...)
}

func (c *cluster) current() error { return c.call("Current", c.rounds) }

// changeEveryService updates one check of each service, and waits until all watches have seen that.
func (c *cluster) changeEveryService() {
	c.rounds.Small++
	must(c.b, c.call("Update", Change{everyNth(instances), "app", roundOutput(c.rounds.Small)}))
	c.changeLargeService()
	await(c.b, c.current)
}

func (c *cluster) changeLargeService() {
	c.rounds.Large++
	must(c.b, c.call("Update", Change{[]int{0}, largeService + "0", roundOutput(c.rounds.Large)}))
}

// everyNth returns the numbers of every nth agent.
func everyNth(n int) (numbers []int) {
	for i := 0; i < *agents; i += n {
		numbers = append(numbers, i)
	}
	return numbers
}
