package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
)

func expectCauses(t *testing.T, d apitype.Diagnosis, want ...string) {
	t.Helper()
	var got []string
	for _, c := range d.Causes {
		got = append(got, fmt.Sprint(c.Severity, " ", c.Kind, " ", c.Nodes, " ", c.Count))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q in %+v", got, want, d.Causes)
	}
}

func TestAgentsShareACause(t *testing.T) {
	f := &findings{datacenter: "dc1"}
	for _, node := range []string{"c", "a", "b"} {
		f.checkReport(Report{Node: node, Tokens: TokenFaults{AgentInvalid: true},
			Exposed: []config.Exposure{{Kind: "http-plaintext"}}, Faults: []Fault{{Kind: "risky", Detail: "same"}, {Kind: "disk-low", Detail: node}}})
	}
	f.checkReport(Report{Node: "d", Exposed: []config.Exposure{{Kind: gossipExposure}}, Faults: []Fault{{Kind: "risky", Detail: "other"}}})
	d := f.diagnosis()
	expectCauses(t, d, "error agent-token-invalid [a b c] 3", "warning disk-low [a b c] 3", "warning gossip-unencrypted [d] 1", "warning http-plaintext [a b c] 3")
	if token := d.Causes[0]; !strings.HasSuffix(token.Command, "=NODE:dc1") || token.Details != nil || !strings.HasSuffix(d.Findings[0].Command, "=a:dc1") {
		t.Errorf("the cause is %+v, and its first finding %+v", token, d.Findings[0])
	}
	if disk := d.Causes[1]; disk.RunOn != "a, b, c" || len(disk.Details) != 3 || disk.Summary != "Each of these agents has a nearly full disk." {
		t.Errorf("got %+v", disk)
	}
	if len(d.Findings) != 10 || len(d.Notes) != 2 || !strings.HasPrefix(d.Notes[0].Text, "Agent d has") || !strings.HasPrefix(d.Notes[1].Text, "Each of the agents a, b, c has") {
		t.Errorf("got %d findings and the notes %v", len(d.Findings), d.Notes)
	}
}

func TestFailedNodesAreGroupedByRemedy(t *testing.T) {
	var members []gossip.Member
	tested := paths{"a": gossip.PathHung, "b": gossip.PathClosed, "c": gossip.PathClosed}
	for name := range tested {
		members = append(members, gossip.Member{Name: name, Status: gossip.Failed, Since: time.Now()})
	}
	f := new(findings)
	f.checkAbsent(members, tested)
	f.addAffectedService(affectedService{"explained", []string{"b"}, "first"})
	f.addAffectedService(affectedService{"unexplained", []string{"c", "unlisted"}, "second"})
	d := f.diagnosis()
	expectCauses(t, d, "warning node-failed [b c] 2", "warning node-failed [a] 1")
	if c := d.Causes[0]; !strings.HasSuffix(c.Fix, "force-leave NODE") || len(c.Services) != 2 || len(d.Notes) != 1 || d.Notes[0].Text != "second" {
		t.Errorf("got %+v and the notes %v", c, d.Notes)
	}
}

func TestLostServicesDoNotHideTheRiskToQuorum(t *testing.T) {
	f, effect := new(findings), relation{effectOf: []string{"s1"}}
	f.add(apitype.Finding{Severity: warning, Check: checkMember, Kind: kindNodeFailed.code, Node: "s1"})
	f.relate(apitype.Finding{Severity: warning, Check: checkQuorum, Kind: kindQuorumAtRisk.code, Summary: "quorum"}, effect)
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		f.relate(apitype.Finding{Severity: failure, Check: checkService, Kind: kindServiceDown.code, Service: name, Summary: name}, effect)
	}
	d := f.diagnosis()
	expectCauses(t, d, "error node-failed [s1] 7")
	if got, want := d.Causes[0].Details, []string{"quorum", "a", "b", "c", "There are 2 more effects."}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOneKindDisplacesNoOther(t *testing.T) {
	examine := func(accepted ...string) apitype.Diagnosis {
		f := &findings{omittedKinds: accepted}
		for i := range 2 * maxPerCheck {
			f.checkReport(Report{Node: fmt.Sprint(i), Exposed: []config.Exposure{{Kind: gossipExposure}}})
		}
		f.checkReport(Report{Node: "z", Exposed: []config.Exposure{{Kind: "http-open"}}})
		return f.diagnosis()
	}
	if d := examine(); len(d.Causes) != 2 || len(d.Causes[0].Nodes) != 2*maxPerCheck || d.Findings[maxPerCheck].Node != "z" || d.Skipped != nil {
		t.Errorf("got %+v", d)
	}
	d := examine(gossipExposure, kindClockSkew.code)
	if expectCauses(t, d, "warning http-open [z] 1"); len(d.Unchecked) != 0 || fmt.Sprint(d.Skipped) != "map[clock-skew:0 gossip-unencrypted:100]" {
		t.Errorf("got %+v", d)
	}
}

func TestOnlyKindsOfFindingsCanBeSkipped(t *testing.T) {
	for kind, want := range map[string]bool{gossipExposure: true, kindFewServers.code: true, "disk-low": true, "crashed": true, "risky": false, checkPort: false, "": false} {
		if err := checkKinds([]string{kind}); (err == nil) != want {
			t.Errorf("%q: got %v", kind, err)
		}
	}
}

func TestEveryExposureHasARemedy(t *testing.T) {
	open := []string{"192.0.2.1:1"}
	c := config.Config{Server: true, BindAddr: netip.IPv4Unspecified(), HTTPAddrs: open, HTTPSAddrs: open}
	c.Etcd.Addrs, c.ZooKeeper.Addrs, c.XDS.Addrs, c.AutoEncrypt.AllowTLS = open, open, open, true
	all := append(c.Exposures(), config.Exposure{Kind: gossipExposure, Problem: "any client that can reach 192.0.2.1:8301 can join the gossip pool"})
	c.ACL.Enabled = true
	seen := map[string]bool{}
	for _, e := range append(all, c.Exposures()...) {
		var f findings
		want := e.Kind
		if f.checkExposures(Report{Exposed: []config.Exposure{e}}); len(f.found) != 1 || f.found[0].Kind != want {
			t.Errorf("%+v: got %v, want %q", e, f.found, want)
		}
		seen[want] = true
	}
	if len(seen) != len(exposureKinds) {
		t.Errorf("only these kinds occur: %v", seen)
	}
}

func TestOpenServerPortNamesTheOldMembers(t *testing.T) {
	c := config.Config{Server: true, BindAddr: netip.IPv4Unspecified()}
	if e := c.ExposuresGiven(true); len(e) > 0 {
		t.Errorf("once all members prove the key: got %+v", e)
	}
	var f findings
	f.checkExposures(Report{Node: "a", Exposed: c.Exposures(), OldMembers: []string{"web-2", "web-1"}})
	if len(f.found) != 1 || f.found[0].Kind != "server-port-open" || !strings.Contains(f.found[0].Fix, "web-1, web-2") {
		t.Errorf("got %+v", f.found)
	}
}
