package cluster_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// A user event must reach every server and client agent that it targets exactly once. An event of
// the maximum size must arrive intact.
func TestEventsReachThoseTheyAreFor(t *testing.T) {
	agenttest.Virtual(t, testEventsReachThoseTheyAreFor)
}

func testEventsReachThoseTheyAreFor(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2)
	if status, body, err := c.Clients[0].Do(t.Context(), http.MethodPut, "/v1/agent/service/register", strings.NewReader(`{"Name":"web","Tags":["v1"]}`)); err != nil || status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	full := strings.Repeat("x", 470)
	for _, fired := range []struct {
		from              *agenttest.Agent
		name, query, send string
	}{
		{c.Clients[1], "all", "", full},
		{c.Servers[0], "web", "?service=^web&tag=v1", "1"},
		{c.Clients[0], "nodes", "?node=^[cs]1$", ""},
		{c.Servers[0], "last", "", ""},
	} {
		if status, body, err := fired.from.Do(t.Context(), http.MethodPut, "/v1/event/fire/"+fired.name+fired.query, strings.NewReader(fired.send)); err != nil || status != http.StatusOK {
			t.Fatal(status, body, err)
		}
	}
	for _, a := range c.Agents() {
		want := map[string]string{"s1": "all last nodes", "c1": "all last nodes web", "c2": "all last"}[a.Name]
		c.Eventually(a.Name+" has its events", func() error {
			var list []struct {
				Name    string
				Payload []byte
			}
			if err := a.GetJSON(t.Context(), "/v1/event/list", &list); err != nil {
				return err
			}
			got := map[string]string{}
			for _, e := range list {
				got[e.Name] += string(e.Payload)
			}
			if names := strings.Join(slices.Sorted(maps.Keys(got)), " "); names != want || len(list) != len(got) || got["all"] != full {
				return fmt.Errorf("it has %d events: %s", len(list), names)
			}
			return nil
		})
	}
}
