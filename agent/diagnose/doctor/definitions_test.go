package doctor

import (
	"net/netip"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestDisplacedCheckIsAFault(t *testing.T) {
	c := local.CheckDetail{Definition: &check.Definition{},
		Check: &health.Check{Type: check.Displaced, Status: health.Passing}}
	in := instance{Service: &catalog.Service{ID: "web-1", Name: "web"}, Checks: []local.CheckDetail{c}}
	got := instanceFaults([]instance{in}, netip.Addr{}, hostNetwork{})
	if len(got) != 1 || got[0].Detail != "web-1 shares its check ID" {
		t.Errorf("got %+v", got)
	}
}
