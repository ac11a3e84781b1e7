package ui_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// urgentReport is a doctor report with urgent faults, notes and a check that could not run.
var urgentReport = fmt.Sprintf(`{"Datacenter": "dc1", "Findings": [{}], "Causes": [
	{"Severity": "error", "Check": "certificate", "Urgent": true, "Nodes": [%[1]q], "Summary": %[1]q, "Fix": %[1]q, "Command": %[1]q},
	{"Severity": "error", "Check": "quorum", "Urgent": true, "Summary": "No leader.", "Fix": "Start a server.", "Command": "muster members"},
	{"Severity": "warning", "Check": "version", "Summary": "Versions differ.", "Fix": "Upgrade.", "RunOn": "server-2", "Command": "muster members"}],
	"Notes": [{"Check": "node", "Text": "a has no agent."}, {"Check": "backup", "Text": "No backups are scheduled."}, {"Check": "node", "Text": "b has no agent."}],
	"Unchecked": [{"Check": "clock", "Reason": %[1]q}]}`, markup)

var groupedReport = fmt.Sprintf(`{"Datacenter": "dc1", "Findings": [{}], "Notes": [], "Unchecked": [], "Causes": [
	{"Severity": "error", "Check": "service", "Kind": "service-down", "Services": ["zero"], "Summary": "zero is down.", "Fix": "Repair it."},
	{"Severity": "warning", "Check": "port", "Kind": "gossip-unencrypted", "Nodes": ["a", "b", "c", "d", "e", "f", "g", "h"],
		"Summary": "Gossip is not encrypted.", "Details": [%q], "Fix": "Encrypt it."}]}`, markup)

// overviewProxy stands in for an agent whose servers have no leader or do not respond.
type overviewProxy struct {
	agent                *agenttest.Agent
	report               atomic.Value // the doctor's report; empty denies the request
	examinations         atomic.Int32
	leaderless, noServer atomic.Bool
}

func (p *overviewProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path := r.URL.Path; {
	case path == "/v1/operator/doctor":
		p.examinations.Add(1)
		report := p.report.Load().(string)
		if report == "" {
			w.WriteHeader(http.StatusForbidden)
		}
		_, _ = io.WriteString(w, report)
	case p.noServer.Load() && (path == "/v1/health/summary" || path == "/v1/health/overview"):
		http.Error(w, "No known servers", http.StatusInternalServerError)
	case p.leaderless.Load() && path == "/v1/status/leader":
		_, _ = io.WriteString(w, `""`)
	case p.leaderless.Load() && (path == "/v1/health/summary" || path == "/v1/health/overview"):
		var body map[string]any
		if err := p.agent.GetJSON(r.Context(), path, &body); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		w.Header().Set("X-Consul-Index", "1")
		w.Header().Set("X-Consul-Knownleader", fmt.Sprint(!p.leaderless.Load()))
		_ = json.NewEncoder(w).Encode(body)
	default:
		proxyTo(p.agent).ServeHTTP(w, r)
	}
}

// readOverview checks the order and grouping of failures, with and without the doctor's findings.
func readOverview(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for name, statuses := range map[string][]string{
		"fine": {"passing", "passing"}, "half": {"passing", "critical"}, "idle": {"passing"}, "open": {"critical"}, "slow": {"warning"},
		"thin": {"passing", "passing", "passing", "passing", "passing", "passing"}, "zero": {"critical", "critical", "critical"},
	} {
		for i, status := range statuses {
			a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, "ID": "%[1]s-%d", "Check": {"TTL": "1h", "Status": %q}}`, name, i, status))
			if status == "critical" { // without a result, the instance counts as starting
				a.Put(t, fmt.Sprintf("/v1/agent/check/fail/service:%s-%d?note=down", name, i), "")
			}
		}
	}
	a.Put(t, "/v1/traffic/fine", `{"Weights": [{"ServiceID": "fine-0", "Percent": 5}]}`)
	a.Put(t, "/v1/traffic/idle", `{"Weights": [{"Weight": 0}]}`)
	a.Put(t, "/v1/traffic/open", `{"MinHealthyPercent": 50}`)
	a.Put(t, "/v1/traffic/thin", `{"Weights": [{"ServiceID": "thin-0", "Weight": 1}, {"Weight": 0}]}`)

	proxy := &overviewProxy{agent: a}
	site := httptest.NewServer(proxy)
	t.Cleanup(site.Close)
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })
	load := func(report string) {
		b.call("Page.navigate", map[string]any{"url": "about:blank"})
		proxy.report.Store(report)
		proxy.examinations.Store(0)
		b.call("Page.navigate", map[string]any{"url": site.URL + "/ui/"})
	}
	expect := func(selector, want string) {
		b.t.Helper()
		b.until(fmt.Sprintf(`all(%q).map((e) => e.textContent).join('|') === %q`, selector, want))
	}

	b.run(t, "the list counts available instances, worst first", func(*testing.T) {
		load("")
		expect(".rows .name", "idle|zero|open|thin|half|slow|consul (servers)|fine")
		expect(".rows .tally", "drained 0 of 1 available|outage 0 of 3 available|failing open 0 of 1 available|1 of 6 available|1 of 2 available|1 available|1 available|2 available")
		expect(".rows .status", "critical|critical|warning|warning|warning|warning|passing|passing")
		expect(".rows .badge", "5 drained|canary")
	})
	b.run(t, "causes and changes follow the catalog", func(t *testing.T) {
		expect("h1", "2 services are down, and 4 more need attention") // "open" still gets traffic
		b.until(`all('[aria-label=Causes] > li').length === 6 && one('[aria-label=Causes] li', 'open 0 of 1 available, failing open')`)
		b.until(`one('[aria-label=Causes] li', 'zero 0 of 3').textContent.includes('down') && !one('.doctor') && !one('.problem')`)
		a.Put(t, "/v1/agent/check/pass/service:half-1", "")
		b.until(`all('[aria-label=Causes] > li').length === 5 && one('[aria-label="Recent changes"] li', 'half').querySelector('.passing')`)
	})
	b.run(t, "the doctor's causes precede the changes, without those of services", func(t *testing.T) {
		load(groupedReport)
		expect(".detail h2", "Causes|Doctor|Recent changes")
		expect(".doctor li > b", "Gossip is not encrypted.")
		b.until(`one('.doctor li', 'On a, b, c, d, e, f and 2 more') && one('.doctor p', '<img') && !one('img')`)
		if n := proxy.examinations.Load(); n != 1 {
			t.Errorf("%d examinations after opening, want 1", n)
		}
		proxy.report.Store("")
		b.click("button", "Check again")
		b.until(`!one('.doctor') && !one('.problem')`)
	})
	b.run(t, "faults, other findings and notes", func(*testing.T) {
		load(urgentReport)
		expect("[aria-label=Faults] li > b", "No leader.|"+markup)
		expect(".doctor li > b", "Versions differ.|clock")
		b.until(`one('.doctor', 'Run on server-2:') && one('[aria-label=Notes]', 'No backups')`)
		b.until(`all('.cards').at(-1).ariaLabel === 'Notes' && all('[aria-label=Notes] > li').length === 2 && one('details:not([open])', 'b has no agent')`)
		b.until(`one('.command', '<img') && one('[aria-label="Not checked"]', '<img') && !one('img')`)
	})
	b.run(t, "no leader", func(*testing.T) {
		proxy.leaderless.Store(true)
		defer proxy.leaderless.Store(false)
		load(urgentReport)
		b.until(`one('h1', 'has no leader') && one('.problem', 'last known state') && one('.cards', 'Start a server') === one('.cards') && one('[aria-label=Causes]', 'zero')`)
	})
	b.run(t, "no server responds, on a phone", func(t *testing.T) {
		b.resize(390)
		defer b.resize(1200)
		proxy.noServer.Store(true)
		load(groupedReport)
		expect(".doctor li > b", "zero is down.|Gossip is not encrypted.")
		b.until(`one('.problem', 'No known servers') && all('nav, .detail').every((e) => e.scrollWidth <= e.clientWidth)`)
		b.click(".back", "All services")
		b.until(`one('.list .problem') && !document.querySelector('.doctor')`) // a hidden overview examines nothing

		expect(".choice button", "All|Outage|Degraded") // the counts are unknown
		b.open("#/nodes")
		expect(".choice button", "All|Critical|Warning")
	})
}
