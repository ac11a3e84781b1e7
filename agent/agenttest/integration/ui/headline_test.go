package ui_test

// These tests check that the overview's headline agrees with the rest of the page.

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const (
	redCard        = `(one('[aria-label=Faults] .critical') || one('[aria-label=Causes] .critical') || one('.doctor .critical'))`
	allWellOverRed = allWell + ` && ` + redCard
)

// repairFault repairs a fault that only the doctor finds, long before its next report is due.
func repairFault(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.Etcd(), withUI())
	alarm := func(action string) {
		a.PostEtcd(t, "/v3/maintenance/alarm", fmt.Sprintf(`{"action": %q, "memberID": "1", "alarm": "NOSPACE"}`, action))
	}
	alarm("ACTIVATE")
	site := newFaultySite(t, a)
	site.intercept("GET /v1/operator/doctor", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Accept-Encoding")
		report := httptest.NewRecorder()
		site.proxy.ServeHTTP(report, r)
		_, _ = w.Write(regexp.MustCompile(`"RefreshSeconds": *\d+`).ReplaceAll(report.Body.Bytes(), []byte(`"RefreshSeconds": 3600`)))
	})
	b.visit(t, site.URL+"/ui/")
	b.until(`one('h1', '1 fault needs attention') && ` + redCard)
	check := b.forbid(allWellOverRed)
	judge := func(headline string) { // a change of the catalog makes the page request the verdict
		integration.AwaitResponse(t, a, "GET /v1/health/overview?verdict", http.StatusOK, headline)
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "Meta": {"step": %q}}`, headline))
	}
	alarm("DEACTIVATE")
	judge("Nothing needs attention")
	b.until(allWell)
	check()
	b.until(`!` + redCard)
	b.review("repaired")

	alarm("ACTIVATE")
	judge("1 fault needs attention")
	b.until(`one('h1', '1 fault needs attention') && ` + redCard)
}

// delayVerdict lets a node without instances fail while the agent is slow to give its next verdict.
func delayVerdict(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/")
	b.until(allWell)
	const failed = `one('.head', '0 of 1 client agent alive')`
	check := b.forbid(allWell + ` && ` + failed)
	released := make(chan struct{})
	site.intercept("GET /v1/health/overview", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("verdict") {
			select {
			case <-released:
			case <-r.Context().Done():
			}
		}
		site.proxy.ServeHTTP(w, r)
	})
	a.Put(t, "/v1/catalog/register", `{"Node": "spare", "Address": "10.0.0.1", "Check": {"CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "critical"}}`)
	b.until(failed)
	close(released)
	b.until(`one('h1', '1 agent is down')`)
	check()
}

// freezeServers opens the overview on a client agent whose packets to the server are dropped.
func freezeServers(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 1, 1, withUI())
	client := c.Clients[0]
	b.visit(t, client.URL("/ui/"))
	b.until(`one('.head', '1 of 1 server alive') && ` + isLive)
	c.Net.Part([]string{c.Servers[0].Name}, []string{client.Name})
	const named = `one('.headline.critical h1', 'No server responds') && one('.doubt')`
	b.until(named)
	b.review("frozen-servers")
	b.load(client.URL("/ui/"))
	b.until(named)
	b.review("frozen-servers-new-page")
	c.Net.Heal()
}
