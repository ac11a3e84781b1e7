package explain

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
)

func TestContainerOfAnotherAgentIsOutOfReach(t *testing.T) {
	r := &state.Reason{
		Node: &catalog.Node{Name: "first", Address: "10.0.0.1"},
		Service: &catalog.Service{Node: "first", ID: "docker-api", Name: "api", Address: "172.18.0.2",
			Meta: map[string]string{"docker-local-subnet": "172.18.0.0/16"}},
	}
	for address, want := range map[string]bool{"10.0.0.2": true, "10.0.0.1": false} {
		x := explanation{
			Explainer: &Explainer{Node: "second"},
			members:   map[string]gossip.Member{"second": {Addr: netip.MustParseAddr(address), Status: gossip.Alive}},
		}
		if got := x.instance(t.Context(), r).Warnings; strings.Contains(fmt.Sprint(got), "Docker bridge") != want {
			t.Errorf("the agent at %s has the warnings %q", address, got)
		}
	}
}
