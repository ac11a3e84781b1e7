package doctor

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestAdviceForLabelledContainers(t *testing.T) {
	node := netip.MustParseAddr("10.0.0.1")
	faultsAt := func(address netip.Addr) []Fault {
		state := local.InstanceState{Service: &catalog.Service{Name: "web", Port: 8000}, Checks: []local.CheckDetail{
			{Check: &health.Check{Type: check.Container}, Definition: &check.Definition{}},
			{Check: &health.Check{}, Definition: &check.Definition{TCP: "172.17.0.2:80"}},
		}}
		return instanceFaults([]instance{{state, address, netip.Addr{}}}, node, hostNetwork{own: []netip.Addr{node}, bound: map[int][]netip.Addr{}})
	}
	if got := faultsAt(node); got != nil {
		t.Errorf("a published port has the faults %+v", got)
	}
	if got := faultsAt(netip.MustParseAddr("172.17.0.2")); got != nil {
		t.Errorf("regardless of other members, the default bridge has the faults %+v", got)
	}
	unreachable := reachFaults([]*catalog.Service{
		{ID: "docker-api", Address: "172.18.0.2", Meta: map[string]string{"docker-local-subnet": "172.18.0.0/16"}},
		{ID: "docker-web", Address: node.String()},
	}, node, []gossip.Member{{Addr: node.Next(), Status: gossip.Alive}})
	if len(unreachable) != 1 || unreachable[0].Detail != "docker-api at 172.18.0.2" || unreachable[0].severity() != remark {
		t.Errorf("got %+v, want a remark about docker-api", unreachable)
	}
	for want, faults := range map[string][]Fault{
		labelBridgeFix: unreachable,
		labelTokenFix:  {{Kind: kindServiceToken.code, Labelled: true}},
	} {
		var f findings
		f.checkFaults(Report{Faults: faults})
		if got := fmt.Sprint(f.diagnosis()); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q in it", got, want)
		}
	}
}

func TestSummaryNamesContainers(t *testing.T) {
	var problems []containers.Problem
	for name := range strings.FieldsSeq("f e d c b a") {
		problems = append(problems, containers.Problem{Text: name + " is wrong", Container: name})
	}
	for suffix, caller := range map[string]*acl.Authorizer{
		" The containers include a, b, c, d, e.": nil,
		"":                                       {Permissions: acl.Compile(nil, false)},
	} {
		f := findings{caller: caller}
		f.checkFaults(Report{Node: "first", Faults: containerFaults(problems)})
		if got, want := f.diagnosis().Causes, kindDockerLabel.title+suffix; len(got) != 1 || got[0].Summary != want {
			t.Errorf("got %+v, want one cause with the summary %q", got, want)
		}
	}
}
