package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
)

func TestVerdict(t *testing.T) {
	on := func(node string, severity apitype.Severity, kinds ...string) (list []apitype.Finding) {
		for i, kind := range kinds {
			list = append(list, apitype.Finding{Severity: severity, Kind: kind, Node: node, Fix: fmt.Sprint(i)})
		}
		return list
	}
	for name, c := range map[string]struct {
		found    []apitype.Finding
		urgent   string
		warnings int
	}{
		"a full disk":          {append(on("a", failure, "disk-full", "disk-full", kindAuditLost.code), on("a", warning, "compaction")...), "disk-full", 0},
		"another host":         {append(on("a", failure, "disk-full"), on("b", failure, kindServerStuck.code)...), "disk-full server-stuck", 0},
		"another cause":        {on("a", failure, "disk-full", "cert-files"), "cert-files disk-full", 0},
		"a blocked port":       {on("a", failure, kindServerSilent.code, kindServerLink.code), "server-link", 0},
		"a warning is no root": {append(on("a", warning, kindServerLink.code), on("a", failure, kindServerStuck.code)...), "server-link server-stuck", 0},
		"a deleted token":      {on("a", failure, "service-token", kindRejected.code, kindServiceMissing.code), "registration-rejected", 0},
		"a cut-off agent":      {append(on("a", failure, kindNoServer.code), on("a", warning, kindServerLink.code)...), "no-server", 0},
		"a shared token":       {[]apitype.Finding{{Severity: failure, Kind: kindRejected.code, Node: "a", Service: "web"}, {Severity: failure, Kind: "service-token", Node: "b", Service: "web"}}, "registration-rejected", 0},
		"warnings":             {on("a", warning, kindHeld.code, kindServerUnhealthy.code, kindClockSkew.code, kindFewServers.code, kindQuorumAtRisk.code), "cache-held clock-skew quorum-at-risk server-unhealthy", 1},
	} {
		d := (&findings{found: c.found}).diagnosis()
		var urgent []string
		for _, cause := range d.Causes {
			if cause.Urgent {
				urgent = append(urgent, cause.Kind)
			}
		}
		if got := strings.Join(distinct(urgent), " "); got != c.urgent || len(urgent) != len(distinct(urgent)) || d.Verdict.Warnings != c.warnings {
			t.Errorf("%s: got %q and %d warnings", name, urgent, d.Verdict.Warnings)
		}
	}
}

func TestOnlyDeliberateSettingsAllowAnAllClear(t *testing.T) {
	var allowed []string
	for code, k := range kinds {
		severity := Fault{Kind: code, Confirmed: true}.severity()
		for _, r := range []relation{{}, {inOverview: true}} {
			if severity == remark {
				continue
			}
			f := new(findings)
			f.relate(apitype.Finding{Severity: severity, Kind: code}, r)
			e := verdict.Evidence{KnownLeader: true}
			text, err := json.Marshal(f.diagnosis())
			must(t, errors.Join(err, json.Unmarshal(text, &e.Diagnosis)))
			if v := verdict.Judge(&e); (v.Level == verdict.OK) != k.deliberate || !k.deliberate && !r.inOverview && string(v.Level) != string(severity) {
				t.Errorf("%s: got %+v", code, v)
			}
		}
		if k.deliberate && k.check != checkPort {
			allowed = append(allowed, code)
		}
	}
	if got := strings.Join(distinct(allowed), " "); got != "client-ignores-health few-servers open-token versions-differ" {
		t.Errorf("these kinds are deliberate besides open ports: %s", got)
	}
}

func TestOutdatedSurveys(t *testing.T) {
	now := time.Now()
	removal := func(age time.Duration) []overview.Removal {
		return []overview.Removal{{Service: "web", Time: now.Add(-age).UnixMilli()}}
	}
	for name, c := range map[string]struct {
		changed  time.Duration
		removals []overview.Removal
		missed   missAges
		want     bool
	}{
		"quiet":               {time.Hour, nil, nil, false},
		"a change of members": {time.Second, nil, nil, true},
		"a later removal":     {time.Hour, removal(0), nil, true},
		"a recent removal":    {time.Hour, removal(2 * lookupGrace), nil, true},
		"an old removal":      {time.Hour, removal(time.Minute), nil, false},
		"an undecided watch":  {time.Hour, removal(time.Minute), missAges{keyOf("web"): watchAge}, true},
		"a lasting watch":     {time.Hour, removal(time.Hour), missAges{keyOf("web"): watchAge}, false},
	} {
		began := now.Add(-5 * time.Second)
		s := &collection{started: began, began: began, reports: map[string]received{"a": {Report: Report{Missed: c.missed}}}}
		if s.isOutdated([]gossip.Member{{Since: now.Add(-c.changed)}}, c.removals) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestOwnRequests(t *testing.T) {
	for request, want := range map[string]bool{
		"X-Requested-With muster-ui GET /v1/kv/a":        true,
		"User-Agent muster-cli GET /v1/catalog/why/a":    true,
		"User-Agent muster-cli GET /v1/acl/token/self":   true,
		"User-Agent muster-cli PUT /v1/snapshot":         true,
		"User-Agent muster-cli PUT /v1/snapshot/dry-run": true,
		"User-Agent muster-cli GET /v1/snapshot":         false,
		"User-Agent muster-cli GET /v1/kv/a":             false,
		"User-Agent muster-cli PUT /v1/drains":           false,
		"User-Agent curl GET /v1/catalog/why/a":          false,
	} {
		words := strings.Fields(request)
		r := httptest.NewRequest(words[2], words[3], nil)
		if r.Header.Set(words[0], words[1]); isOwnRequest(r) != want {
			t.Errorf("%s: want %t", request, want)
		}
	}
}

func TestNewcomersAreNamedAsNotExamined(t *testing.T) {
	alive := func(name string) gossip.Member { return gossip.Member{Name: name, Status: gossip.Alive} }
	f := new(findings)
	f.skipNewcomers([]gossip.Member{alive("steady"), alive("back"), alive("fresh")}, []gossip.Member{alive("steady"), {Name: "back", Status: gossip.Failed}})
	if got := fmt.Sprint(f.diagnosis().Unchecked); !strings.Contains(got, "back") || !strings.Contains(got, "fresh") || strings.Contains(got, "steady") {
		t.Errorf("got %s", got)
	}
}

func TestToleranceCountsOnlyImpairedVoters(t *testing.T) {
	for _, voter := range []bool{true, false} {
		r := raftState{servers: []server{{id: "a", voter: true}, {id: "b", voter: true}, {id: "wiped", voter: voter}}}
		for i := range r.servers {
			r.servers[i].peer, r.servers[i].stats.Leader = true, "a"
		}
		r.servers[2].stats.Uninitialized = "nonce"
		f := new(findings)
		if f.checkServers(r); (f.tolerance != nil) != voter || voter && *f.tolerance != 0 {
			t.Errorf("voter %t: got %v", voter, f.tolerance)
		}
	}
}

func TestUnfinishedProbesAreNamedAsNotExamined(t *testing.T) {
	f := new(findings)
	f.skipUnfinished([]Report{{Node: "quick"}, {Node: "stalled", Unfinished: true}})
	if got := fmt.Sprint(f.unchecked); !strings.Contains(got, "stalled") || strings.Contains(got, "quick") {
		t.Errorf("got %s", got)
	}
}
