package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/internal/version"
)

func expect(t *testing.T, name string, f *findings, want ...string) {
	t.Helper()
	var got []string
	d := f.diagnosis()
	for _, finding := range d.Findings {
		got = append(got, strings.TrimSpace(fmt.Sprint(finding.Severity, " ", finding.Check, " ", finding.Node)))
		if checkKinds([]string{finding.Kind}) != nil {
			t.Errorf("%s: the kind of %+v is unknown", name, finding)
		}
	}
	for _, u := range d.Unchecked {
		got = append(got, "unchecked "+u.Check)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q in %+v", name, got, want, d)
	}
}

func TestServers(t *testing.T) {
	const fragile = "warning quorum"
	for name, c := range map[string]struct {
		change func(c *server)
		want   []string
	}{
		"healthy":   {func(*server) {}, nil},
		"silent":    {func(c *server) { c.err = errors.New("refused") }, []string{"error server c", fragile}},
		"full":      {func(c *server) { c.stats.Full = true }, []string{"error server c", fragile}},
		"stuck":     {func(c *server) { c.stats.Trouble = "diverged" }, []string{"error server c", fragile}},
		"cut off":   {func(c *server) { c.stats.Leader = "" }, []string{"error server c", fragile}},
		"lagging":   {func(c *server) { c.unhealthy = "behind" }, []string{fragile, "warning server c"}},
		"wiped":     {func(c *server) { c.stats.Uninitialized = "nonce" }, []string{fragile, "warning server c"}},
		"not added": {func(c *server) { c.peer, c.voter = false, false }, []string{fragile, "warning server c"}},
	} {
		r := raftState{examiner: "a"}
		for _, id := range []string{"a", "b", "c"} {
			s := server{id: id, name: id, peer: true, voter: true}
			s.stats.Leader = "a"
			r.servers = append(r.servers, s)
		}
		c.change(&r.servers[2])
		f := new(findings)
		f.checkServers(r)
		expect(t, name, f, c.want...)
	}
}

func TestLeaderThatCommitsNothingIsAnError(t *testing.T) {
	for stalled, want := range map[bool]string{false: "warning quorum", true: "error quorum"} {
		r := raftState{examiner: "a", stalled: stalled, servers: []server{{id: "a"}, {id: "b", unhealthy: "behind"}, {id: "c", unhealthy: "behind"}}}
		for i := range r.servers {
			s := &r.servers[i]
			s.name, s.peer, s.voter, s.stats.Leader = s.id, true, true, "a"
		}
		f := new(findings)
		f.checkServers(r)
		expect(t, want, f, want, "warning server b", "warning server c")
	}
}

func TestLeaderBeyondABrokenLink(t *testing.T) {
	r := raftState{examiner: "a", servers: []server{{id: "a"}, {id: "b", err: errors.New("timed out")}, {id: "c"}}}
	for i := range r.servers {
		s := &r.servers[i]
		s.name, s.peer, s.voter = s.id, true, true
	}
	r.servers[2].stats.Leader = "b"
	f := new(findings)
	f.checkServers(r)
	expect(t, "in contact", f, "error server a", "warning quorum", "warning server b")

	r.servers[2].stats.LastContact = maxLeaderSilence
	f = new(findings)
	f.checkServers(r)
	expect(t, "silent", f, "error quorum", "error server b")
}

func TestReports(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		Report
		want []string
	}{
		"room":        {Report{DataBytes: 899, DataLimit: 1000}, nil},
		"nearly full": {Report{DataBytes: 900, DataLimit: 1000}, []string{"warning memory"}},
		"full":        {Report{DataBytes: 1000, DataLimit: 1000}, []string{"error memory"}},
		"expired":     {Report{Now: now, Expiring: []certs.Expiring{{At: now.Add(-time.Second)}}}, []string{"error certificate"}},
		"exposed":     {Report{Exposed: []config.Exposure{{Kind: "http-open"}}}, []string{"warning port"}},
		"audit":       {Report{AuditFault: "full"}, []string{"error audit"}},
		"cut":         {Report{Rejected: []local.Rejection{{}}, RejectedCount: 2}, []string{"error registration", "unchecked registration"}},
	} {
		f := new(findings)
		f.checkReport(c.Report)
		expect(t, name, f, c.want...)
	}
}

func member(name, role, v string) gossip.Member {
	return gossip.Member{Name: name, Status: gossip.Alive, Tags: map[string]string{"role": role, version.Tag: v}}
}

func TestClocksAreComparedWithMostServers(t *testing.T) {
	// The clock of the examining server, a, is a minute ahead of the others. The report of agent d
	// took three seconds to arrive.
	offsets := map[string][2]time.Duration{"a": {0, 0}, "b": {-60, -60}, "c": {-60, -60}, "d": {-63, -60}, "e": {-70, -69}}
	members := []gossip.Member{member("d", "", "0.4.0"), member("e", "", "0.4.0")}
	for _, name := range []string{"a", "b", "c"} {
		members = append(members, member(name, gossip.RoleServer, "0.4.0"))
	}
	reports := map[string]received{}
	for name, o := range offsets {
		reports[name] = received{Report{Node: name, Settings: map[string]string{}}, o[0] * time.Second, o[1] * time.Second}
	}
	f := new(findings)
	f.checkAgents(members, results{reports: reports})
	expect(t, "clocks", f, "warning clock a", "warning clock e")
}

func TestAgentsWithoutReports(t *testing.T) {
	members := []gossip.Member{member("old", "", "0.16.0"), member("new", "", "0.17.0")}
	f := new(findings)
	f.checkMembers(members, nil)
	f.checkAgents(members, results{})
	expect(t, "members", f, "warning member", "warning version", "unchecked agent")
}

func TestManyFindingsAreCounted(t *testing.T) {
	f := new(findings)
	f.checkReport(Report{Exposed: slices.Repeat([]config.Exposure{{Kind: "http-open"}}, maxPerCheck+1)})
	expect(t, "many", f, append(slices.Repeat([]string{"warning port"}, maxPerCheck), "unchecked port")...)
}
