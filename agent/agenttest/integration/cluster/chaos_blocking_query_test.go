package cluster_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// Blocking queries must miss no change, return no change twice, and never see the index decrease,
// even while leaders fail, agents restart and a snapshot is restored.
func TestChaosReaders(t *testing.T) { agenttest.Virtual(t, testChaosReaders) }

func testChaosReaders(t *testing.T) {
	needChaos(t)
	seed := integration.Seed(t)
	c := agenttest.StartCluster(t, 3, 1, agenttest.HCL(chaosSettings))
	x := &trial{Cluster: c, t: t}
	x.load = agenttest.StartLoad("r", seed, 0, x.targets())
	t.Cleanup(x.load.Stop)
	x.load.StartFollowers(seed)
	var archive string
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"all is well", func() {}},
		{"an archive is saved", func() {
			status, body, err := c.Clients[0].Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
			if err != nil || status != http.StatusOK {
				t.Fatalf("%d %v", status, err)
			}
			archive = body
		}},
		{"the leader stops", func() { x.restart(c.Leader()) }},
		{"a follower stops", func() { x.restart(c.Followers()[0]) }},
		{"the client agent stops", func() { x.restart(c.Clients[0]) }},
		{"the leader is cut off", func() { x.part(c.Leader()); x.hold(); c.Net.Heal() }},
		{"all servers stop", func() { x.restart(c.Servers...) }},
		{"the archive is restored", func() {
			x.load.Pause()
			defer x.load.Resume()
			if err := x.load.Followed(t.Context()); err != nil {
				t.Fatal(err)
			}
			x.load.Restored()
			c.Clients[0].Put(t, "/v1/snapshot", archive)
			if err := x.load.Followed(t.Context()); err != nil {
				t.Fatal(err)
			}
		}},
		{"it is restored, and the leader stops", func() { x.restart(c.Leader()) }},
	} {
		before := x.load.Told()
		step.do()
		x.within(progressLimit, "changes are told after this: "+step.name, func() error {
			if n := x.load.Told() - before; n < 40 {
				return fmt.Errorf("%d were", n)
			}
			return nil
		})
		x.sameState()
		t.Logf("%s: %d changes were told", step.name, x.load.Told()-before)
	}
	x.load.Stop()
	if err := x.load.Finish(); err != nil {
		t.Error(err)
	}
}

// restart stops all the given agents, and then starts them again.
func (x *trial) restart(agents ...*agenttest.Agent) {
	for _, a := range agents {
		if err := a.Stop(); err != nil {
			x.t.Errorf("%s did not stop in order: %v", a.Name, err)
		}
	}
	for _, a := range agents {
		x.rerun(a)
	}
}
