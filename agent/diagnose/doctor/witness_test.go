package doctor

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
)

func TestRefusalReplacesItsEffects(t *testing.T) {
	refusers := refusingAgents{"s1", []witness.Refuser{{Name: "app",
		Agent: netip.MustParseAddrPort("[fe80::1%;reboot]:8301"), Reason: witness.Rehearsal, Remaining: time.Minute}}}
	f := &findings{examiner: "s1"}
	f.add(apitype.Finding{Kind: kindCannotJoin.code, Node: "app"})
	f.add(apitype.Finding{Kind: kindCannotJoin.code, Node: "other"})
	f.noteAgent(checkLog, "s1", "UDP probes failed")
	f.checkRefusers(refusers)
	d := f.diagnosis()
	if len(d.Findings) != 2 || d.Findings[1].Node != "other" || len(d.Notes) != 0 {
		t.Fatalf("the diagnosis is %+v", d)
	}
	if got := d.Findings[0]; got.Command != "muster join [fe80::1]:8301" || got.RunOn != "s1" ||
		!strings.Contains(got.Summary, "for another 1m0s") || !strings.HasSuffix(got.Summary, "as in a rehearsal: app.") {
		t.Errorf("the finding is %+v", got)
	}
	if got := refusers.removeFrom([]gossip.Member{{Name: "app"}, {Name: "other"}}); len(got) != 1 || got[0].Name != "other" {
		t.Errorf("the remaining members are %v", got)
	}
}

func TestServersShareRefusingAgents(t *testing.T) {
	// named returns refusing agents whose ports are the first bytes of their names: 97 for "a".
	named := func(names ...string) (agents []witness.Refuser) {
		for _, name := range names {
			address := netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), uint16(name[0]))
			agents = append(agents, witness.Refuser{Name: name, Agent: address})
		}
		return agents
	}
	type reports map[string][]witness.Refuser
	server := map[string]string{"role": gossip.RoleServer}
	members := []gossip.Member{{Name: "s1", Tags: server}, {Name: "s2", Tags: server}, {Name: "s3", Tags: server}, {Name: "client"}}
	for name, c := range map[string]struct {
		own      []witness.Refuser
		reported reports
		want     string
		repeats  bool
	}{
		"the examiner has met no agent": {nil, reports{"s3": named("a", "b")}, "a, b. On s3: muster join 10.0.0.1:97", true},
		"each server has met some":      {named("a"), reports{"s2": named("a", "b"), "s3": named("c")}, "a, b, c. On s1: muster join 10.0.0.1:99", true},
		"one refusal has ended":         {nil, reports{"s2": named("a", "b"), "a": nil}, "b. On s2: muster join ADDRESS", true},
		"all refusals have ended":       {nil, reports{"s2": named("a"), "a": nil}, "", false},
		"the examiner's report is old":  {nil, reports{"s1": named("a")}, "", true},
		"a client agent reports a list": {nil, reports{"client": named("a")}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			survey := &collection{members: members, reports: map[string]received{}, started: time.Now()}
			for node, agents := range c.reported {
				survey.reports[node] = received{RefusedBy: reportRefusers(agents)}
			}
			f := &findings{examiner: "s1"}
			f.checkRefusers(refusingAgents{"s1", c.own}.withReported(survey.results))
			var got string
			for _, found := range f.diagnosis().Findings {
				got += fmt.Sprintf("%s On %s: %s", found.Summary[strings.LastIndex(found.Summary, ": ")+2:], found.RunOn, found.Command)
			}
			if got != c.want {
				t.Errorf("the finding is %q, want %q", got, c.want)
			}
			if repeats := survey.isOutdated(members, nil); repeats != c.repeats {
				t.Errorf("the survey is repeated early: %t", repeats)
			}
		})
	}
}

func TestManyRefusingAgentsFitIntoAReport(t *testing.T) {
	for name, want := range map[string]int{"app-host-0001": 1000, strings.Repeat("<", 100): 20} {
		r := Report{RefusedBy: reportRefusers(slices.Repeat([]witness.Refuser{{Name: name}}, 4096))}
		r.trim()
		if body, _ := json.Marshal(r); len(r.RefusedBy.Names) < want || len(body) > maxReportBytes/3 {
			t.Errorf("the report has %d agents and %d bytes", len(r.RefusedBy.Names), len(body))
		}
	}
}
