package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestRemedyNamesTheUnit(t *testing.T) {
	for timeout, want := range map[string]string{"5ns": "nanoseconds", "999µs": "nanoseconds", "1ms": "firewall", "": "firewall"} {
		got := remedyOf(&health.Check{Type: check.TCP, Interval: "1s", Timeout: timeout, Output: "dial tcp 127.0.0.1:1: i/o timeout"})
		if !strings.Contains(got, want) {
			t.Errorf("timeout %q: got %q, want %q", timeout, got, want)
		}
	}
}

func TestDisplacedCheckIsAFault(t *testing.T) {
	c := local.CheckDetail{Definition: &check.Definition{}}
	c.Check = &health.Check{Type: check.Displaced, Status: health.Passing}
	in := instance{InstanceState: local.InstanceState{Service: &catalog.Service{ID: "web-1", Name: "web"}, Checks: []local.CheckDetail{c}}}
	got := instanceFaults([]instance{in}, netip.Addr{}, hostNetwork{})
	if len(got) != 1 || got[0].Detail != "web-1 shares its check ID" {
		t.Errorf("got %+v", got)
	}
}
