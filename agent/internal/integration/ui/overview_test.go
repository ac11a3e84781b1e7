package ui_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// doctorReport has an outage that the catalog confirms, one that has ended, and one of a service
// that the catalog does not list.
var doctorReport = fmt.Sprintf(`{"Datacenter": "dc1", "Findings": [
	{"Severity": "error", "Check": "certificate", "Node": %[1]q, "Summary": %[1]q, "Fix": %[1]q, "Command": %[1]q},
	{"Severity": "error", "Check": "quorum", "Summary": "No leader.", "Fix": "Start a server.", "Command": "muster members"},
	{"Severity": "error", "Check": "service", "Service": "Zero", "Summary": "Zero is down.", "Fix": "Repair it.", "Command": "muster why zero"},
	{"Severity": "error", "Check": "service", "Service": "fine", "Summary": "fine is down.", "Fix": "Repair it.", "Command": "muster why fine"},
	{"Severity": "error", "Check": "service", "Service": "unlisted", "Summary": "unlisted is down.", "Fix": "Repair it.", "Command": "muster why unlisted"},
	{"Severity": "warning", "Check": "service", "Service": "open", "Summary": "open is failing open.", "Fix": "Repair it.", "Command": "muster why open"},
	{"Severity": "warning", "Check": "version", "Summary": "Versions differ.", "Fix": "Upgrade.", "RunOn": "server-2", "Command": "muster members"}],
	"Notes": [{"Check": "node", "Text": "a has no agent."}, {"Check": "backup", "Text": "No backups are scheduled."}, {"Check": "node", "Text": "b has no agent."}],
	"Unchecked": [{"Check": "clock", "Reason": %[1]q}]}`, markup)

// readOverview checks the order and grouping of failures, with and without the doctor's findings.
func readOverview(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for name, statuses := range map[string][]string{
		"fine": {"passing"}, "half": {"passing", "critical"}, "idle": {"passing"}, "open": {"critical"}, "slow": {"warning"},
		"zero": {"critical", "critical", "critical", "critical", "critical"},
	} {
		for i, status := range statuses {
			a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, "ID": "%[1]s-%d", "Check": {"TTL": "1h", "Status": %q}}`, name, i, status))
			if status == "critical" { // without a result, the instance counts as starting
				a.Put(t, fmt.Sprintf("/v1/agent/check/fail/service:%s-%d?note=down", name, i), "")
			}
		}
	}
	a.Put(t, "/v1/traffic/idle", `{"Weights": [{"Weight": 0}]}`)
	a.Put(t, "/v1/traffic/open", `{"MinHealthyPercent": 50}`)
	a.Put(t, "/v1/catalog/register", `{"Node": "rack", "Address": "10.0.0.2", "Check": {"Name": "Disk", "Status": "warning", "Output": "91% full"}}`)

	// Unless doctorStatus is 0, the proxy responds with doctorReport in place of the agent.
	var doctorStatus, examinations atomic.Int32
	var summaryFails atomic.Bool
	proxy := proxyTo(a)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/operator/doctor" && doctorStatus.Load() != 0:
			examinations.Add(1)
			w.WriteHeader(int(doctorStatus.Load()))
			_, _ = io.WriteString(w, doctorReport)
		case r.URL.Path == "/v1/health/summary" && summaryFails.Load():
			http.Error(w, "No cluster leader", http.StatusInternalServerError)
		default:
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(site.Close)
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })
	load := func(status int32) {
		doctorStatus.Store(status)
		examinations.Store(0)
		b.call("Page.navigate", map[string]any{"url": site.URL + "/ui/"})
	}
	expect := func(selector, want string) {
		b.t.Helper()
		b.until(fmt.Sprintf(`all(%q).map((e) => e.textContent).join(' ') === %q`, selector, want))
	}
	const outages = `[aria-label=Outages] > li > :is(a, b):nth-child(2)`

	b.run(t, "outages come first, grouped by service", func(*testing.T) {
		load(http.StatusForbidden)
		expect(".rows .name", "idle zero open half slow consul fine")
		expect(".rows .tally .critical", "drained outage failing open")
		expect(".rows .status", "critical critical warning warning warning passing passing")
		expect(outages, "idle zero")
		expect(`[aria-label="Degraded services"] > li > a`, "open half slow")
		b.until(`one('h1', '2 outages and 4 other problems') && one('.cards li', 'idle all instances are drained') && one('.cards li', 'open failing open')`)
		b.until(`one('.cards li', 'zero 0 of 5').textContent.includes('and 2 more checks') && one('.cards li', 'rack').textContent.includes('91% full')`)
		b.until(`!one('.doctor') && !one('.problem')`)
	})
	b.run(t, "the doctor's findings are merged", func(t *testing.T) {
		load(http.StatusOK)
		expect(outages, "quorum idle zero service")
		expect(".doctor li > b", "certificate version clock")
		b.until(`one('.cards li', 'zero 0 of 5').textContent.includes('muster why zero') && !one('main', 'Zero is down') && !one('main', 'why fine')`)
		b.until(`one('.doctor', 'Run on server-2:') && one('[aria-label=Notes]', 'No backups')`)
		b.until(`all('.cards').at(-1).ariaLabel === 'Notes' && all('[aria-label=Notes] > li').length === 2 && one('details:not([open])', 'b has no agent')`)
		b.until(`one('.command', '<img') && one('[aria-label="Not checked"]', '<img') && !one('img')`)
		if n := examinations.Load(); n != 1 {
			t.Errorf("%d examinations after opening, want 1", n)
		}
		doctorStatus.Store(0)
		b.click("button", "Check again")
		expect(outages, "idle zero")
		expect(`[aria-label=Outages] .command`, "muster why idle muster why zero")
		b.until(`one('h1', '2 outages') && !one('.doctor a', 'open') && one('[aria-disabled=false]', 'Check again')`)
		doctorStatus.Store(http.StatusNotFound)
		b.click("button", "Check again")
		b.until(`!one('.doctor') && !one('.problem')`)
	})
	b.run(t, "findings appear on a phone, and when other requests fail", func(t *testing.T) {
		b.resize(390)
		defer b.resize(1200)
		summaryFails.Store(true)
		load(http.StatusOK)
		b.until(`one('.problem', 'No cluster leader')`)
		if n := examinations.Load(); n != 0 {
			t.Errorf("%d examinations for a hidden overview", n)
		}
		b.click(".list a", "Overview")
		expect(outages, "quorum service service service")
		expect(".doctor li > b", "certificate service version clock")
		b.until(`all('nav, .detail').every((e) => e.scrollWidth <= e.clientWidth)`)
	})
}
