package doctor

import (
	"encoding/json"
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
	refusers := refusingAgents{"s1", []witness.Refuser{{Name: "app", Refusal: witness.Refusal{
		Agent: netip.MustParseAddrPort("[fe80::1%;reboot]:8301"), Reason: witness.Rehearsal, Remaining: time.Minute,
	}}}}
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
	named := func(names ...string) (agents []witness.Refuser) {
		for _, name := range names {
			agents = append(agents, witness.Refuser{Name: name})
		}
		return agents
	}
	server := map[string]string{"role": gossip.RoleServer}
	members := []gossip.Member{{Name: "s1", Tags: server}, {Name: "s2", Tags: server}, {Name: "s3", Tags: server}, {Name: "client"}}
	for name, c := range map[string]struct {
		own                   []witness.Refuser
		reported              map[string][]witness.Refuser
		wantServer, wantNames string
	}{
		"the examiner has met no agent": {nil, map[string][]witness.Refuser{"s3": named("a")}, "s3", "a"},
		"each server has met some":      {named("a"), map[string][]witness.Refuser{"s2": named("a", "b"), "s3": named("c")}, "s1", "a, b, c"},
		"the examiner's report is old":  {reported: map[string][]witness.Refuser{"s1": named("a")}},
		"a client agent reports a list": {reported: map[string][]witness.Refuser{"client": named("a")}},
	} {
		t.Run(name, func(t *testing.T) {
			surveyed := results{members: members, reports: map[string]received{}}
			for node, agents := range c.reported {
				surveyed.reports[node] = received{Report: Report{RefusingAgents: agents}}
			}
			f := &findings{examiner: "s1"}
			f.checkRefusers(refusingAgents{"s1", c.own}.withReported(surveyed))
			var gotServer, gotNames string
			if found := f.diagnosis().Findings; len(found) > 0 {
				gotServer, gotNames = found[0].RunOn, found[0].Summary[strings.LastIndex(found[0].Summary, ": ")+2:]
			}
			if gotServer != c.wantServer || strings.TrimSuffix(gotNames, ".") != c.wantNames {
				t.Errorf("the finding names the server %q and the agents %q", gotServer, gotNames)
			}
		})
	}
}

func TestManyRefusingAgentsFitIntoAReport(t *testing.T) {
	r := Report{RefusingAgents: slices.Repeat([]witness.Refuser{{Name: strings.Repeat("<", 100)}}, 4096)}
	r.trim()
	if body, _ := json.Marshal(r); len(r.RefusingAgents) == 0 || len(body) > maxReportBytes/3 {
		t.Errorf("the report has %d agents and %d bytes", len(r.RefusingAgents), len(body))
	}
}
