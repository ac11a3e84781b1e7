package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// An agent with a duplicate node ID must write nothing to the catalog while the ID's owner is
// alive. It must take over the ID once the owner is gone.
func TestAgentThatIsRefusedWritesNothing(t *testing.T) {
	agenttest.Virtual(t, testAgentThatIsRefusedWritesNothing)
}

func testAgentThatIsRefusedWritesNothing(t *testing.T) {
	log := &agenttest.Buffer{}
	service := agenttest.HCL(`service { name = "web" port = 80 }`)
	c := agenttest.StartCluster(t, 1, 1, service)
	owner, server := c.Clients[0], c.Servers[0]
	stands := func(name string) error {
		var got []struct{ ID, Node string }
		if err := server.GetJSON(t.Context(), "/v1/catalog/service/web?filter="+url.QueryEscape(`Node != "s1"`), &got); err != nil {
			return err
		}
		if len(got) != 1 || got[0].Node != name || got[0].ID != owner.NodeID() {
			return fmt.Errorf("the instances are %+v", got)
		}
		return nil
	}
	c.Eventually("the instance is there", func() error { return stands(owner.Name) })
	second := c.AddServer("second", service, agenttest.Log(log), agenttest.HCL(`server = false node_id = "`+owner.NodeID()+`"`))
	c.Eventually("it says that it holds back, and why", func() error {
		for _, part := range []string{"catalog sync is suspended", owner.Name, owner.GossipAddr(), second.GossipAddr(), "muster agent -node-id="} {
			if !strings.Contains(log.String(), part) {
				return fmt.Errorf("it does not say %q, but\n%s", part, log)
			}
		}
		return nil
	})
	status, text, err := second.Do(t.Context(), http.MethodPut, "/v1/agent/join/"+server.GossipAddr(), nil)
	if err != nil || status != http.StatusInternalServerError || !strings.Contains(text, owner.Name) || !strings.Contains(text, second.Name) {
		t.Errorf("a join answers %d %s %v", status, text, err)
	}
	for _, a := range []*agenttest.Agent{server, second} {
		var self struct {
			Stats struct {
				Pool struct{ Disputes string } `json:"serf_lan"`
			}
		}
		if err := a.GetJSON(t.Context(), "/v1/agent/self", &self); err != nil {
			t.Error(err)
		}
		if got := self.Stats.Pool.Disputes; !strings.Contains(got, `"`+owner.Name+`" at`) || !strings.Contains(got, `"second" at`) {
			t.Errorf("%s says of who was refused: %q", a.Name, got)
		}
	}
	c.Eventually("it explains why its instance is not in the catalog", func() error {
		var why struct{ CatalogUnknown string }
		if err := second.GetJSON(t.Context(), "/v1/agent/why/service/web", &why); err != nil || !strings.Contains(why.CatalogUnknown, owner.GossipAddr()) {
			return fmt.Errorf("it says %+v, %w", why, err)
		}
		return nil
	})
	if err := stands(owner.Name); err != nil {
		t.Error(err)
	}
	if err := owner.Stop(); err != nil {
		t.Fatal(err)
	}
	c.Eventually("it has the place", func() error { return stands(second.Name) })
}

// place holds the node ID and the service that the cluster must list under an agent's current name.
type place struct{ ID, Service string }

// inPlace returns an error unless the members, nodes and instances that an agent reports match
// want, which is keyed by node name.
func inPlace(t *testing.T, at *agenttest.Agent, want map[string]place) error {
	t.Helper()
	var members []struct {
		Name   string
		Status int
		Tags   map[string]string
	}
	var nodes []struct{ ID, Node string }
	got := map[string]place{}
	if err := errors.Join(at.GetJSON(t.Context(), "/v1/agent/members", &members), at.GetJSON(t.Context(), "/v1/catalog/nodes", &nodes)); err != nil {
		return err
	}
	for _, m := range members {
		if w := want[m.Name]; m.Status != 1 || m.Tags["id"] != w.ID {
			return fmt.Errorf("%s has the members %v", at.Name, members)
		}
	}
	for _, n := range nodes {
		got[n.Node] = place{ID: n.ID}
	}
	for _, p := range want {
		var instances []struct{ ID, Node string }
		if p.Service == "" {
			continue
		}
		if err := at.GetJSON(t.Context(), "/v1/catalog/service/"+p.Service, &instances); err != nil {
			return err
		}
		for _, i := range instances {
			got[i.Node] = place{i.ID, got[i.Node].Service + p.Service}
		}
	}
	if len(members) != len(want) || !maps.Equal(got, want) {
		return fmt.Errorf("%s has %d members, and the nodes %v instead of %v", at.Name, len(members), got, want)
	}
	return nil
}

// Agents restart with new node names, either one at a time or all at once. They must be listed only
// under the new names and keep their services, and servers must remain voters.
func TestRenamedAgents(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testRenamedAgents)
}

func testRenamedAgents(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 2, agenttest.HCL(`autopilot { server_stabilization_time = "300ms" }`))
	services := map[string]string{}
	for i, a := range c.Clients {
		services[a.NodeID()] = fmt.Sprintf("web%d", i)
		body := fmt.Sprintf(`{"Name":"web%d","Check":{"TTL":"1h","Status":"passing"}}`, i)
		if status, text, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/service/register", strings.NewReader(body)); err != nil || status != http.StatusOK {
			t.Fatal(status, text, err)
		}
	}
	client, other := c.Clients[0], c.Clients[1]
	for _, step := range []struct {
		name  string
		who   func() []*agenttest.Agent
		names []string
		moved bool
	}{
		{"a client", func() []*agenttest.Agent { return []*agenttest.Agent{client} }, []string{"app"}, false},
		{"two exchange their names", func() []*agenttest.Agent { return []*agenttest.Agent{client, other} }, []string{"c2", "app"}, false},
		{"a follower that moves", func() []*agenttest.Agent { return c.Followers()[:1] }, []string{"follower"}, true},
		{"the leader", func() []*agenttest.Agent { return []*agenttest.Agent{c.Leader()} }, []string{"leader"}, false},
		{"all", c.Agents, []string{"n1", "n2", "n3", "n4", "n5"}, true},
	} {
		who := step.who()
		var group sync.WaitGroup
		for _, a := range who {
			group.Go(func() { _ = a.Stop() })
		}
		group.Wait()
		for i, a := range who {
			a.Rename(step.names[i])
			if step.moved {
				a.Move()
			}
		}
		begun := time.Now()
		for _, a := range who {
			a.JoinVia(c.Servers...)
			a.Rerun()
		}
		want, names := map[string]place{}, []string{}
		for _, a := range c.Agents() {
			want[a.Name] = place{a.NodeID(), services[a.NodeID()]}
		}
		for _, a := range c.Servers {
			names = append(names, a.Name)
		}
		for _, a := range c.Agents() {
			c.Eventually(step.name+": each is found by its name of now", func() error { return inPlace(t, a, want) })
		}
		t.Logf("%s: in place after %s", step.name, time.Since(begun).Round(time.Millisecond))
		c.Eventually(step.name+": a client writes", func() error { return integration.WriteKey(t, client, "after", step.name) })
		votes(c, c.Leader(), t, names...)
	}
	integration.AwaitSameState(t, c)
}
