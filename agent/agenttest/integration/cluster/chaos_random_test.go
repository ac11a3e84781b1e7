package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const (
	// roundsShort and roundsLong are the numbers of rounds in a short and a long run. In each
	// round, the test injects roundActions faults, and then lets the cluster recover.
	roundsShort, roundsLong = 2, 5
	roundActions            = 12
	// longestPause is the longest pause between two injected faults.
	longestPause = 1200 * time.Millisecond
	// farthestJump is the largest offset by which the test sets an agent's clock wrong.
	farthestJump = 48 * time.Hour
)

// TestChaosRandom injects random faults into the network, disks, clocks and agents. The clients'
// history must pass its checks, no acknowledged write may be lost, and the servers must have the
// same state. The cluster must recover soon after the faults end.
func TestChaosRandom(t *testing.T) {
	needChaos(t)
	seed := integration.Seed(t)
	began := time.Now()
	operations, clusters := 0, 0
	for ; clusters == 0 || time.Since(began) < *chaosTime && !t.Failed(); clusters++ {
		test := func(t *testing.T) {
			t.Logf("to do the same again: -chaos.seed=%d", seed)
			rounds, fewest := roundsShort, 1000
			if *chaosTime >= time.Minute {
				rounds, fewest = roundsLong, 5000
			}
			servers := 3
			if rand.New(rand.NewPCG(seed, 1)).IntN(3) == 0 {
				servers = 5
			}
			x := newTrial(t, seed, servers, 1)
			for range rounds {
				x.round()
				if t.Failed() {
					return
				}
			}
			operations += x.finish(fewest)
		}
		// Wrap the parallel subtest in another subtest, which waits for it, so that the seeds run
		// one after another.
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Run("virtual", func(t *testing.T) { agenttest.Virtual(t, test) })
		})
		seed++
	}
	t.Logf("%d clusters with %d operations in %s", clusters, operations, time.Since(began).Round(time.Second))
}

// round injects several random faults, and then lets the cluster recover.
func (x *trial) round() {
	stopped := map[*agenttest.Agent]bool{}
	forgot := false // at most one server per round loses its data or its Raft membership
	for range roundActions {
		x.act(stopped, &forgot)
		timer := time.NewTimer(time.Duration(x.random.Int64N(int64(longestPause))))
		select {
		case <-timer.C:
		case <-x.t.Context().Done():
		}
	}
	for _, a := range x.Agents() {
		if stopped[a] {
			x.rerun(a)
		}
	}
	for _, c := range x.clocks {
		c.Set(0)
	}
	x.heal()
	x.sameState()
}

// any returns a random element of agents.
func (x *trial) any(agents []*agenttest.Agent) *agenttest.Agent {
	return agents[x.random.IntN(len(agents))]
}

// stop stops an agent gracefully. It first ends any fault of the agent's disk, which the shutdown
// needs.
func (x *trial) stop(a *agenttest.Agent, stopped map[*agenttest.Agent]bool) {
	x.disks[a.Name].mend()
	if err := a.Stop(); err != nil {
		x.t.Errorf("%s did not stop in order: %v", a.Name, err)
	}
	stopped[a] = true
}

// rerun starts a stopped agent, which then tries to join all other agents.
func (x *trial) rerun(a *agenttest.Agent) {
	a.JoinVia(integration.Without(x.Agents(), a)...)
	a.Rerun()
}

// act injects one random fault.
func (x *trial) act(stopped map[*agenttest.Agent]bool, forgot *bool) {
	a := x.any(x.Agents())
	b := x.any(integration.Without(x.Agents(), a))
	s := x.any(x.Servers)
	share := func(most float64) float64 { return most * x.random.Float64() }
	var what string
	switch x.random.IntN(14) {
	case 0:
		what = "cut " + a.Name + " to " + b.Name
		x.Net.Cut(a.Name, b.Name)
	case 1:
		what = "part " + a.Name
		x.part(a)
	case 2:
		what = "part " + a.Name + " and " + b.Name
		x.part(a, b)
	case 3:
		what = "mend the network"
		x.Net.Heal()
	case 4, 5:
		what = "break connections of " + a.Name
		for _, other := range integration.Without(x.Agents(), a) {
			x.Net.Reset(a.Name, other.Name)
		}
	case 6:
		loss, double, stall := share(0.4), share(0.2), share(0.2)
		what = fmt.Sprintf("lose %.2f, double %.2f, stall %.2f", loss, double, stall)
		x.Net.Packets(loss, double)
		x.Net.Stall(stall)
	case 7:
		delay, jitter := time.Duration(share(100))*time.Millisecond, time.Duration(share(100))*time.Millisecond
		what = fmt.Sprintf("delay by %s and up to %s", delay, jitter)
		x.Net.Delay(delay, jitter)
	case 8:
		what = "hang the disk of " + s.Name
		x.disks[s.Name].hang()
	case 9:
		what = "fail the disk of " + s.Name
		x.disks[s.Name].fail()
	case 10:
		what = "mend the disks"
		for _, d := range x.disks {
			d.mend()
		}
	case 11:
		off := time.Duration(x.random.Int64N(int64(2*farthestJump))) - farthestJump
		what = fmt.Sprintf("set the clock of %s by %s", a.Name, off)
		x.clocks[a.Name].Set(off)
	case 12:
		if stopped[a] {
			what = "start " + a.Name
			x.rerun(a)
			delete(stopped, a)
			break
		}
		what = "stop " + a.Name
		x.stop(a, stopped)
	case 13:
		what = x.forget(s, stopped, forgot)
	}
	x.t.Logf("%7.3f %s", x.load.History.Now().Seconds(), what)
}

// forget wipes a server's data or removes the server from the Raft configuration, unless that has
// already happened to a server in this round. It returns a description of the action.
func (x *trial) forget(s *agenttest.Agent, stopped map[*agenttest.Agent]bool, forgot *bool) string {
	if *forgot {
		return "nothing"
	}
	if x.random.IntN(2) == 0 {
		for _, other := range x.Servers {
			if other != s && other.Running() && other.Leads() {
				*forgot = true
				status, body, err := other.Do(x.t.Context(), http.MethodDelete, "/v1/operator/raft/peer?id="+s.NodeID(), nil)
				return fmt.Sprintf("take %s out: %d %s %v", s.Name, status, body, err)
			}
		}
		return "nothing, for nobody leads"
	}
	*forgot = true
	if !stopped[s] {
		x.stop(s, stopped)
	}
	s.Wipe()
	x.load.Pause() // until all clients have recorded their responses
	x.load.Lost(s.Name)
	x.load.Resume()
	x.rerun(s)
	delete(stopped, s)
	return "wipe " + s.Name
}
