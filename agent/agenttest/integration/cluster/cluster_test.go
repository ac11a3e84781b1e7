package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestClusterAnswersEverywhere(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testClusterAnswersEverywhere)
}

func testClusterAnswersEverywhere(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 2)
	for i, writer := range c.Agents() {
		key, value := fmt.Sprintf("k%d", i), "by "+writer.Name
		if err := integration.WriteKey(t, writer, key, value); err != nil {
			t.Fatal(err)
		}
		for _, reader := range c.Agents() {
			for _, mode := range []string{"", "&consistent"} {
				if got, err := integration.ReadKey(t, reader, key, mode); err != nil || got != value {
					t.Errorf("%s reads %q from %s with %q: %v", key, got, reader.Name, mode, err)
				}
			}
		}
	}
	members := func(a *agenttest.Agent) error {
		var all []struct{ Name string }
		if err := a.GetJSON(t.Context(), "/v1/agent/members", &all); err != nil {
			return err
		}
		if len(all) != 5 {
			return fmt.Errorf("%s sees the members %v", a.Name, all)
		}
		return nil
	}
	for _, a := range c.Agents() {
		c.Eventually("everybody sees all members", func() error { return members(a) })
		var peers []string
		if err := a.GetJSON(t.Context(), "/v1/status/peers", &peers); err != nil || len(peers) != 3 {
			t.Errorf("%s names the peers %v: %v", a.Name, peers, err)
		}
		var leader string
		if err := a.GetJSON(t.Context(), "/v1/status/leader", &leader); err != nil || leader != c.Leader().ServerAddr() {
			t.Errorf("%s names the leader %q: %v", a.Name, leader, err)
		}
	}
	manyReadAtOnce(t, c.Agents())
	integration.AwaitSameState(t, c)
}

func TestClusterSurvivesItsLeader(t *testing.T) { agenttest.Virtual(t, testClusterSurvivesItsLeader) }

func testClusterSurvivesItsLeader(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	if err := integration.WriteKey(t, c.Clients[0], "before", "1"); err != nil {
		t.Fatal(err)
	}
	old := c.Leader()
	if err := old.Stop(); err != nil {
		t.Fatal(err)
	}
	c.Eventually("a write is taken again", func() error { return integration.WriteKey(t, c.Clients[0], "after", "2") })
	for _, a := range append(c.Followers(), c.Clients[0]) {
		for _, key := range []string{"before", "after"} {
			if _, err := integration.ReadKey(t, a, key, ""); err != nil {
				t.Error(err)
			}
		}
	}
	old.Rerun()
	c.Eventually("the old leader follows", func() error {
		_, err := integration.ReadKey(t, old, "after", "")
		return err
	})
	integration.AwaitSameState(t, c)
}

func TestPartedLeaderAnswersNothing(t *testing.T) {
	agenttest.Virtual(t, testPartedLeaderAnswersNothing)
}

func testPartedLeaderAnswersNothing(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`performance { rpc_hold_timeout = "1s" }`))
	old := c.Leader()
	if err := integration.WriteKey(t, old, "key", "old"); err != nil {
		t.Fatal(err)
	}
	var others []string
	for _, s := range c.Followers() {
		others = append(others, s.Name)
	}
	c.Net.Part([]string{old.Name}, others)
	var survivor *agenttest.Agent
	c.Eventually("another server leads", func() error {
		for _, s := range c.Servers {
			if s != old && s.Leads() {
				survivor = s
				return nil
			}
		}
		return errors.New("nobody does")
	})
	c.Eventually("a write is taken", func() error { return integration.WriteKey(t, survivor, "key", "new") })
	if got, err := integration.ReadKey(t, old, "key", ""); err == nil {
		t.Errorf("the parted leader answers %q", got)
	}
	if got, err := integration.ReadKey(t, old, "key", "&stale"); err != nil || got != "old" {
		t.Errorf("a stale read there is %q: %v", got, err)
	}
	if err := integration.WriteKey(t, old, "key", "lost"); err == nil {
		t.Error("the parted leader takes a write")
	}
	c.Net.Heal()
	c.Eventually("the old leader follows", func() error {
		got, err := integration.ReadKey(t, old, "key", "")
		if err == nil && got != "new" {
			err = fmt.Errorf("it reads %q", got)
		}
		return err
	})
	integration.AwaitSameState(t, c)
}

func TestServersMoveWithoutHands(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testServersMoveWithoutHands)
}

func testServersMoveWithoutHands(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0)
	if err := integration.WriteKey(t, c.Leader(), "key", "kept"); err != nil {
		t.Fatal(err)
	}
	for _, s := range c.Servers {
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	for i, s := range c.Servers {
		s.Move()
		s.JoinVia(c.Servers[:i]...)
		s.Rerun()
	}
	c.Leader()
	for _, s := range c.Servers {
		c.Eventually("the key is read everywhere", func() error {
			_, err := integration.ReadKey(t, s, "key", "")
			return err
		})
	}
}

func TestWipedServerComesBackWithoutAVote(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testWipedServerComesBackWithoutAVote)
}

func testWipedServerComesBackWithoutAVote(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`autopilot { server_stabilization_time = "300ms" }`))
	if err := integration.WriteKey(t, c.Leader(), "key", "kept"); err != nil {
		t.Fatal(err)
	}
	wiped := c.Followers()[0]
	if err := wiped.Stop(); err != nil {
		t.Fatal(err)
	}
	wiped.Wipe()
	wiped.Rerun()
	type configuration struct {
		Servers []struct {
			Node  string
			Voter bool
		}
	}
	seen := map[bool]bool{}
	c.Eventually("it votes again", func() error {
		var got configuration
		if err := c.Leader().GetJSON(t.Context(), "/v1/operator/raft/configuration", &got); err != nil {
			return err
		}
		for _, s := range got.Servers {
			if s.Node == wiped.Name {
				seen[s.Voter] = true
				if s.Voter && seen[false] {
					return nil
				}
			}
		}
		return fmt.Errorf("it is %+v", got)
	})
	if _, err := integration.ReadKey(t, wiped, "key", "&stale"); err != nil {
		t.Error(err)
	}
	integration.AwaitSameState(t, c)
}

func TestNewServerJoins(t *testing.T) { agenttest.Virtual(t, testNewServerJoins) }

func testNewServerJoins(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`autopilot { server_stabilization_time = "300ms" }`))
	fourth := c.AddServer("s4")
	c.Eventually("it votes", func() error {
		var got struct {
			Servers []struct {
				Node  string
				Voter bool
			}
		}
		if err := fourth.GetJSON(t.Context(), "/v1/operator/raft/configuration?stale", &got); err != nil {
			return err
		}
		for _, s := range got.Servers {
			if s.Node == "s4" && s.Voter {
				return nil
			}
		}
		return fmt.Errorf("the servers are %+v", got)
	})
	integration.AwaitSameState(t, c)
}

func TestClientAnswersWhileServersAreGone(t *testing.T) {
	agenttest.Virtual(t, testClientAnswersWhileServersAreGone)
}

func testClientAnswersWhileServersAreGone(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	client := c.Clients[0]
	ctx := t.Context()
	if status, body, err := client.Do(ctx, http.MethodPut, "/v1/agent/service/register", strings.NewReader(`{"Name":"web","Port":80}`)); err != nil || status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	c.Eventually("DNS knows the instance", func() error { return digSRV(client, "web.service.consul.") })
	if err := c.Servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		began := time.Now()
		if err := digSRV(client, "web.service.consul."); err != nil || time.Since(began) > 2*time.Second {
			t.Fatalf("after %v: %v", time.Since(began), err)
		}
	}
	if status, _, err := client.Do(ctx, http.MethodGet, "/v1/agent/services", nil); err != nil || status != http.StatusOK {
		t.Errorf("its own services: %d %v", status, err)
	}
}

// digSRV sends an SRV query to an agent, and returns an error unless the answer has a record.
func digSRV(a *agenttest.Agent, name string) error {
	q := new(dns.Msg)
	q.SetQuestion(name, dns.TypeSRV)
	got, err := a.Exchange("udp", q)
	if err == nil && len(got.Answer) == 0 {
		err = fmt.Errorf("%s answers %s with %s and nothing", a.Name, name, dns.RcodeToString[got.Rcode])
	}
	return err
}

// Two clusters must not merge, whichever agent starts the join. A client agent must stay in its own
// cluster.
func TestClustersStayApart(t *testing.T) { agenttest.Virtual(t, testClustersStayApart) }

func testClustersStayApart(t *testing.T) {
	log := &agenttest.Buffer{}
	c := agenttest.StartCluster(t, 1, 1, agenttest.Log(log))
	other := agenttest.Start(t, agenttest.Name("foreign"))
	if err := integration.WriteKey(t, other, "whose", "the other's"); err != nil {
		t.Fatal(err)
	}
	if err := integration.WriteKey(t, c.Clients[0], "whose", "ours"); err != nil {
		t.Fatal(err)
	}
	c.Eventually("everybody says which cluster it belongs to", func() error {
		for _, a := range append(c.Agents(), other) {
			var self struct {
				Member struct{ Tags map[string]string }
			}
			if err := a.GetJSON(t.Context(), "/v1/agent/self", &self); err != nil {
				return err
			}
			if self.Member.Tags["cluster"] == "" {
				return errors.New(a.Name + " does not")
			}
		}
		return nil
	})
	for _, joins := range [][2]*agenttest.Agent{{other, c.Servers[0]}, {other, c.Clients[0]}, {c.Clients[0], other}} {
		status, text, err := joins[0].Do(t.Context(), http.MethodPut, "/v1/agent/join/"+joins[1].GossipAddr(), nil)
		if err != nil || status == http.StatusOK {
			t.Errorf("%s joined %s: %d %s %v", joins[0].Name, joins[1].Name, status, text, err)
		}
		if !strings.Contains(text, "cluster") {
			t.Errorf("the refusal does not say why: %s", text)
		}
	}
	for range 10 {
		if got, err := integration.ReadKey(t, c.Clients[0], "whose", ""); err != nil || got != "ours" {
			t.Errorf("the client agent reads %q: %v", got, err)
		}
	}
}
