package cluster_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
)

// votes waits until exactly the named servers are Raft voters.
func votes(c *agenttest.Cluster, at *agenttest.Agent, t *testing.T, names ...string) {
	t.Helper()
	c.Eventually("the servers are as they should be", func() error {
		var got struct {
			Servers []struct {
				Node  string
				Voter bool
			}
		}
		if err := at.GetJSON(t.Context(), "/v1/operator/raft/configuration?stale", &got); err != nil {
			return err
		}
		voters := map[string]bool{}
		for _, s := range got.Servers {
			voters[s.Node] = s.Voter
		}
		for _, name := range names {
			if !voters[name] {
				return fmt.Errorf("the servers are %+v, %s does not vote", got, name)
			}
		}
		if len(got.Servers) != len(names) {
			return fmt.Errorf("the servers are %+v", got)
		}
		return nil
	})
}

func TestMoreServersThanExpectedBeginOneCluster(t *testing.T) {
	agenttest.Virtual(t, testMoreServersThanExpectedBeginOneCluster)
}

func testMoreServersThanExpectedBeginOneCluster(t *testing.T) {
	c := agenttest.StartCluster(t, 4, 0, agenttest.HCL(`bootstrap_expect = 2 autopilot { server_stabilization_time = "300ms" }`))
	votes(c, c.Leader(), t, "s1", "s2", "s3", "s4")
	integration.AwaitSameState(t, c)
}

func TestServersThatExpectNothingAreNoDisagreement(t *testing.T) {
	agenttest.Virtual(t, testServersThatExpectNothingAreNoDisagreement)
}

func testServersThatExpectNothingAreNoDisagreement(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 2, 0, agenttest.Log(log), agenttest.HCL(`autopilot { server_stabilization_time = "300ms" }`))
	c.AddServer("s3", agenttest.Log(log))
	votes(c, c.Leader(), t, "s1", "s2", "s3")
	wiped := c.Followers()[0]
	if wiped.Name == "s3" {
		wiped = c.Followers()[1]
	}
	if err := wiped.Stop(); err != nil {
		t.Fatal(err)
	}
	wiped.Wipe()
	wiped.Rerun()
	votes(c, c.Leader(), t, "s1", "s2", "s3")
	integration.AwaitSameState(t, c)
	if strings.Contains(log.String(), "different bootstrap_expect") {
		t.Error("a server that expects nothing was taken for one that disagrees")
	}
}

// A server in bootstrap mode must not start a second cluster if its join addresses lead to an
// existing one. That can happen if the server lost its data, or is in bootstrap mode by mistake.
func TestBootstrapModeBesideACluster(t *testing.T) {
	agenttest.Virtual(t, testBootstrapModeBesideACluster)
}

func testBootstrapModeBesideACluster(t *testing.T) {
	log, leaderDisk := &agenttest.Buffer{}, &disk{}
	c := agenttest.StartCluster(t, 1, 0, agenttest.Faults(consensus.Faults{Log: leaderDisk.call}), agenttest.HCL(`autopilot { server_stabilization_time = "300ms" }`))
	if err := integration.WriteKey(t, c.Leader(), "key", "kept"); err != nil {
		t.Fatal(err)
	}
	// Make the leader's disk hang, so that the leader cannot add the new server at once. A server
	// that is added at once does not wait, and logs nothing.
	leaderDisk.hang()
	defer leaderDisk.mend()
	second := c.AddServer("s2", agenttest.HCL(`bootstrap = true`), agenttest.Log(log))
	integration.AwaitLog(t, log, "a cluster already exists")
	leaderDisk.mend()
	votes(c, c.Leader(), t, "s1", "s2")
	if got, err := integration.ReadKey(t, second, "key", ""); err != nil || got != "kept" {
		t.Errorf("it reads %q: %v", got, err)
	}
	integration.AwaitSameState(t, c)
}

// A server in bootstrap mode must not keep waiting for a cluster if nothing listens at its join
// addresses.
func TestBootstrapModeWithNobodyThere(t *testing.T) {
	agenttest.Virtual(t, testBootstrapModeWithNobodyThere)
}

func testBootstrapModeWithNobodyThere(t *testing.T) {
	log := &agenttest.Buffer{}
	// Nothing listens at the first join address, on port 9. The second address is the server's own.
	c := agenttest.StartCluster(t, 1, 0, agenttest.Log(log), agenttest.HCL(`retry_join = ["127.0.0.1:9", "127.0.0.1"] retry_interval = "1s"`))
	if err := integration.WriteKey(t, c.Leader(), "key", "1"); err != nil {
		t.Error(err)
	}
	said := regexp.MustCompile(`no existing cluster was found.*looked"?[=:] ?"?([0-9.msµ]+)`).FindStringSubmatch(log.String())
	if said == nil {
		t.Fatalf("it does not say what it does: %s", log.String())
	}
	if looked, err := time.ParseDuration(said[1]); err != nil || looked >= 3*time.Second {
		t.Errorf("it began after %s: %v", said[1], err)
	}
}

// Servers with different values of bootstrap_expect must each log the disagreement only once,
// however often they check.
func TestDisagreementIsSaidOnce(t *testing.T) { agenttest.Virtual(t, testDisagreementIsSaidOnce) }

func testDisagreementIsSaidOnce(t *testing.T) {
	logs := map[string]*agenttest.Buffer{}
	c := agenttest.StartCluster(t, 0, 0)
	for i := range 3 {
		log := &agenttest.Buffer{}
		a := c.AddServer(fmt.Sprintf("s%d", i), agenttest.HCL(fmt.Sprintf(`bootstrap_expect = %d`, i+2)), agenttest.Log(log))
		logs[a.Name] = log
	}
	lines := func(log *agenttest.Buffer) (all []string) {
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, "different bootstrap_expect") {
				all = append(all, line)
			}
		}
		return all
	}
	c.Eventually("each names both others", func() error {
		for name, log := range logs {
			if all := lines(log); len(all) == 0 || strings.Count(all[len(all)-1], "expects") != 2 {
				return fmt.Errorf("%s says %q", name, all)
			}
		}
		return nil
	})
	// Each server may log two lines: one when it has seen the first server that disagrees, and one
	// when it has seen both.
	for name, log := range logs {
		if all := lines(log); len(all) > 2 {
			t.Errorf("%s says %d times that the servers disagree: %q", name, len(all), all)
		}
	}
}

func TestOneServerWithBootstrapExpect(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0, agenttest.Each(func(name string) []agenttest.Option {
			if name == "s1" {
				return nil
			}
			return []agenttest.Option{agenttest.HCL(`bootstrap_expect = 0`)}
		}))
		votes(c, c.Leader(), t, "s1", "s2", "s3")
	})
}

// longerThanTheSearch exceeds the time for which a server in bootstrap mode looks for a cluster.
const longerThanTheSearch = 15 * time.Second

func TestDevelopmentAgentsJoin(t *testing.T) { agenttest.Virtual(t, testDevelopmentAgentsJoin) }

func testDevelopmentAgentsJoin(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 0)
	first := c.Servers[0]
	first.Put(t, "/v1/kv/a", "shared")
	_ = first.Stop()
	early := startDevelopmentAgent(t, first.GossipAddr(), func() {
		time.Sleep(longerThanTheSearch)
		first.Rerun()
	})
	late := agenttest.Start(t, agenttest.Name("late"), retryJoin(first.GossipAddr()))
	votes(c, late, t, "s1", "dev", "late")
	integration.ExpectBody(t, early, "/v1/kv/a?raw", "shared")
}

func retryJoin(address string) agenttest.Option {
	return agenttest.HCL(fmt.Sprintf(`retry_join = [%q], retry_interval = "1s"`, address))
}

// startDevelopmentAgent starts an agent in development mode, and runs meanwhile concurrently. It
// returns when the agent has a leader and meanwhile has returned.
func startDevelopmentAgent(t *testing.T, join string, meanwhile func()) *agenttest.Agent {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(meanwhile)
	return agenttest.Start(t, agenttest.Name("dev"), retryJoin(join))
}

func TestDevelopmentAgentMeetsAClientFirst(t *testing.T) {
	for name, story := range map[string]func(t *testing.T, c *agenttest.Cluster, server, client *agenttest.Agent){
		"another address is down": func(t *testing.T, c *agenttest.Cluster, server, client *agenttest.Agent) {
			dev := startDevelopmentAgent(t, server.GossipAddr()+" "+client.GossipAddr(), func() {
				time.Sleep(longerThanTheSearch)
				server.Rerun()
			})
			votes(c, dev, t, "s1", "dev")
		},
		"the server appears during the search": func(t *testing.T, c *agenttest.Cluster, server, client *agenttest.Agent) {
			dev := startDevelopmentAgent(t, client.GossipAddr(), func() {
				time.Sleep(time.Second)
				server.Rerun()
			})
			votes(c, dev, t, "s1", "dev")
		},
		"the client starts late and has no server": func(t *testing.T, c *agenttest.Cluster, _, client *agenttest.Agent) {
			_ = client.Stop()
			dev := startDevelopmentAgent(t, client.GossipAddr(), func() {
				time.Sleep(longerThanTheSearch)
				client.Rerun()
			})
			votes(c, dev, t, "dev")
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 0)
				server := c.Servers[0]
				_ = server.Stop()
				story(t, c, server, c.StartClients("c", 1, retryJoin(server.GossipAddr()))[0])
			})
		})
	}
}
