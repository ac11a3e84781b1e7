package agent_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// An agent whose ID is another's writes nothing to the catalog while that one is there,
// and takes its place once it is gone.
func TestAgentThatIsRefusedWritesNothing(t *testing.T) {
	agenttest.Virtual(t, testAgentThatIsRefusedWritesNothing)
}

func testAgentThatIsRefusedWritesNothing(t *testing.T) {
	log := &buffer{}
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
