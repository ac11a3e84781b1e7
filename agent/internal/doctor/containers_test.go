package doctor

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestAdviceForLabelledContainers(t *testing.T) {
	node := netip.MustParseAddr("10.0.0.1")
	faultsAt := func(address netip.Addr) []Fault {
		state := local.InstanceState{Service: &catalog.Service{Name: "web", Port: 8000}, Checks: []local.CheckDetail{
			{CheckState: local.CheckState{Check: &health.Check{Type: check.Container}}, Definition: &check.Definition{}},
			{CheckState: local.CheckState{Check: &health.Check{}}, Definition: &check.Definition{TCP: "172.17.0.2:80"}},
		}}
		return instanceFaults([]instance{{state, address}}, node, hostNetwork{own: []netip.Addr{node}, bound: map[int][]netip.Addr{}})
	}
	if got := faultsAt(node); got != nil {
		t.Errorf("a published port has the faults %+v", got)
	}
	for want, faults := range map[string][]Fault{
		labelBridgeFix: faultsAt(netip.MustParseAddr("172.17.0.2")),
		labelTokenFix:  {{Kind: kindServiceToken.code, Labelled: true}},
	} {
		var f findings
		f.checkFaults(Report{Faults: faults})
		if got := fmt.Sprint(f.diagnosis()); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q in it", got, want)
		}
	}
}
