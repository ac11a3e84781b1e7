package agent_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
)

// place is what a cluster must know of an agent: all by its name of now.
type place struct{ ID, Service string }

// inPlace compares what an agent has for members, nodes and instances with what is so.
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

// Agents that come back by other names, one after the other or all at once, are found
// by those alone: with their services, and servers with their votes.
func TestRenamedAgents(t *testing.T) {
	parallel.Long(t)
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
		c.Eventually(step.name+": a client writes", func() error { return writeKey(t, client, "after", step.name) })
		votes(c, c.Leader(), t, names...)
	}
	sameState(t, c)
}
