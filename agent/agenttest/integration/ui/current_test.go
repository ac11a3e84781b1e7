package ui_test

// These tests check that what the UI shows is current, or says that it is not.

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const (
	isLive  = `one('.state', 'Live') && !one('.doubt')`
	webUp   = `{"Name": "web", "ID": "web-1", "Check": {"CheckID": "up", "TTL": "1h", "Status": "passing"}}`
	allWell = `one('h1', 'Nothing needs attention')`
)

func loseAgent(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", webUp)
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/")
	const noAllClear = `one('h1', 'does not respond') && one('.doubt', 'not live') && one('main.stale') && !one('.headline.passing') && !one('main', 'No findings')`
	b.until(allWell + ` && ` + isLive)
	site.intercept("", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	b.until(noAllClear)
	b.review("hung-agent")
	site.repair()
	b.until(allWell + ` && ` + isLive)

	b.open("#/servers")
	b.until(`one('td', 'healthy for')`)
	if err := a.Stop(); err != nil { // the proxy then responds with status 502
		t.Fatal(err)
	}
	b.until(`one('.state', 'Connection lost') && one('td', 'was healthy') && !one('main', 'Failure tolerance')`)
	b.review("dead-agent-servers")
	b.open("#/")
	b.until(noAllClear)
}

func freezeTime(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", webUp)
	b.visit(t, a.URL("/ui/#/services/web"))
	b.until(`one('.head', '1 of 1 instance')`)
	b.click("button", "History")
	b.until(`location.hash.includes('at=') && one('.past [type=range]')`)
	a.Put(t, "/v1/agent/check/fail/up", "")
	integration.AwaitResponse(t, a, "GET /v1/health/checks/web", 200, "critical")
	b.click("nav a", "Servers")
	b.until(`one('h1', 'has no history') && !one('table')`)
	b.review("no-history")
	b.click("nav a", "Services")
	b.click(".rows a", "web")
	b.load(text(b.eval(`location.href`)))
	b.until(`one('.head', '1 of 1 instance') && one('.past [type=range]')`)
	b.review("as-of")

	b.fill("[name=at]", "yesterday")
	b.press("Enter")
	b.until(`one('[name=at]').validationMessage.includes('in the past')`)
	b.fill("[name=at]", text(b.eval(`new Date().toISOString()`)))
	b.press("Enter")
	b.until(`one('.head', '0 of 1 instance') && one('.past')`)
	b.click("button", "Back to live")
	b.until(`!location.hash.includes('at=') && ` + isLive)
}

func searchLive(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	register := func(team string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "rack-7", "Address": "10.0.0.1", "Service": {"Service": "web", "Meta": {"team": %q}}}`, team))
	}
	register("shop")
	b.visit(t, a.URL("/ui/#/services?filter=team%3Dpayments"))
	b.until(`one('.empty', 'No matching services')`)
	register("payments")
	b.until(`one('.rows a', 'web')`)
	b.fill(".search", "nothing")
	b.until(`one('.empty', 'No matching services')`)
	b.fill(".search", "rack-7")
	b.until(`one('.rows a', 'web') && all('.rows a').length === 1`)
}

func failRefresh(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", webUp)
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/services/web")
	b.until(`one('.share', '100%') && ` + isLive)
	site.intercept("GET /v1/shares/", outOfOrder)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2"}`)
	b.until(`one('.state', 'Updates are failing') && one('.doubt')`)
	site.repair()
	b.until(`all('.share', '50%').length === 2 && ` + isLive)
}

func purgeOpenValue(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/password", "hunter2")
	remove(t, a, "/v1/kv/password")
	b.visit(t, a.URL("/ui/#/keys/password"))
	b.click(".step", "Written")
	b.until(`one('.then', 'hunter2')`)
	remove(t, a, "/v1/kv/password?purge")
	b.until(`one('.detail', 'was purged') && !one('main', 'hunter2')`)

	a.Put(t, "/v1/kv/password", "hunter3")
	b.until(`one('pre.value', 'hunter3')`)
	b.click("button", "History")
	b.until(`one('.detail', 'read-only') && one('pre.value', 'hunter3')`)
	remove(t, a, "/v1/kv/password?purge")
	b.until(`one('.problem', 'purged') && !one('main', 'hunter3')`)
}

func changeQuestion(t *testing.T, b *browser) {
	startAsManager(t, b)
	const answer = `one('main [role=status]', 'Allowed')`
	b.click("button", "Explain")
	b.until(answer)
	b.review("permissions")
	b.fill("[placeholder='current token']", integration.UUID(99))
	b.until("!" + answer)
	b.click("button", "Explain")
	b.until(`one('.detail .problem') && !` + answer)
}

// countServersAfterFailover requests the servers during an election, so that the winner gets the
// request before it has polled the other servers. The former leader is isolated instead of stopped,
// because the poll of a stopped server fails at once.
func countServersAfterFailover(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 3, 0, withUI())
	dead, followers := c.Leader(), c.Followers()
	b.visit(t, followers[0].URL("/ui/#/servers"))
	b.until(`one('h1', '3 servers')`)
	b.eval(`(window.fewest = 3, (async () => {
		for (;;) {
			try { // a request that waits for the former leader would miss the winner's first second
				const response = await fetch('/v1/operator/autopilot/state', { cache: 'no-store', signal: AbortSignal.timeout(300) });
				window.fewest = Math.min(window.fewest, Object.keys((await response.json()).Servers).length);
			} catch {}
		}
	})(), true)`)
	c.Net.Part([]string{dead.Name}, []string{followers[0].Name, followers[1].Name})
	b.until(`one('h1', '3 servers') && one('td.critical') && all('td', 'unknown').length >= 2`)
	if fewest := b.eval(`window.fewest`); fewest != 3.0 {
		t.Errorf("a response listed %v servers, want 3", fewest)
	}
}

func loseLeaderWithACLs(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 3, 0, append(integration.DefaultDeny(), withUI())...)
	a := c.Followers()[0]
	others := integration.Without(c.Servers, a)
	a.Put(t, "/v1/agent/service/register", webUp)
	b.visit(t, a.URL("/ui/#/access"))
	b.logIn(integration.ManagementToken)
	b.open("#/services/web")
	b.until(`one('.share', '100%') && ` + isLive)
	for _, s := range others {
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	b.until(`one('.doubt', 'No leader')`)
	b.open("#/")
	b.until(`one('h1', 'no leader')`)
	b.review("no-leader")
	b.open("#/access")
	b.until(`one('h1', 'Logged in') && one('.rows a', 'Initial Management')`)
	b.open("#/services/web")
	b.until(`one('.share', '100%') && one('.doubt')`)
	for _, s := range others {
		s.Rerun()
	}
	b.until(isLive)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2"}`)
	b.until(`all('.share', '50%').length === 2`)
}

func listSeparateOutages(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for _, step := range [][2]string{{"a", "passing"}, {"b", "passing"}, {"a", "critical"}, {"a", "passing"}, {"b", "critical"}} {
		setStatus(t, a, step[0], step[1])
	}
	b.visit(t, a.URL("/ui/"))
	b.until(`one('.change', 'Node a went down') && one('.change', 'Node a came back') && one('.change', 'Node b went down')`)
	b.review("outages")
}
