package ui_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

var inBrowser = flag.Bool("browser", false, "test the Web UI in Chromium")

// markup is user input that the UI must never interpret as HTML.
const markup = `<img src=x onerror=alert(1)><script>alert(2)</script>`

// TestPage exercises the Web UI in a browser.
func TestPage(t *testing.T) {
	if !*inBrowser {
		t.Skip("requires a browser: go test ./agent/agenttest/integration/ui -run TestPage -browser")
	}
	b := openBrowser(t)
	b.resize(1200)
	t.Run("ACLs disabled", func(t *testing.T) { usePage(t, b) })
	t.Run("ACLs enabled", func(t *testing.T) { usePageWithTokens(t, b) })
	t.Run("overview", func(t *testing.T) { readOverview(t, b) })
	t.Run("details", func(t *testing.T) { readDetails(t, b) })
	b.run(t, "DNS names", func(t *testing.T) { copyDNSNames(t, b) })
	b.run(t, "named ports", func(t *testing.T) { showNamedPorts(t, b) })
	b.run(t, "DNS disabled", func(t *testing.T) { hideDNSNames(t, b) })
	b.run(t, "instance links", func(t *testing.T) { linkInstances(t, b) })
	b.run(t, "unknown status", func(t *testing.T) { readUnknownStatus(t, b) })
	b.run(t, "node facts", func(t *testing.T) { readNodes(t, b) })
	b.run(t, "shared node", func(t *testing.T) { browseSharedNode(t, b) })
	t.Run("definitions", func(t *testing.T) { readDefinitions(t, b) })
	t.Run("stores", func(t *testing.T) { browseStores(t, b) })
	b.run(t, "traffic", func(t *testing.T) { editTraffic(t, b) })
	b.run(t, "address families", func(t *testing.T) { warnOfDualStackCanary(t, b) })
	b.run(t, "drains", func(t *testing.T) { drainBesideCanary(t, b) })
	b.run(t, "node drains", func(t *testing.T) { drainNode(t, b) })
	b.run(t, "many drains", func(t *testing.T) { listManyDrains(t, b) })
	b.run(t, "consumers", func(t *testing.T) { listConsumers(t, b) })
	b.run(t, "YAML", func(t *testing.T) { editYAML(t, b) })
	t.Run("datacenters", func(t *testing.T) { usePageWithDatacenters(t, b) })
	b.run(t, "loading", func(t *testing.T) { watchLoading(t, b) })
	b.run(t, "outage", func(t *testing.T) { followOutage(t, b) })
	b.run(t, "ten windows", func(t *testing.T) { useTenWindows(t, b) })
	b.run(t, "window in use", func(t *testing.T) { streamInUsedWindow(t, b) })
	b.run(t, "windows over HTTP2", func(t *testing.T) { streamOverHTTP2(t, b) })
	b.run(t, "repaired fault", func(t *testing.T) { repairFault(t, b) })
	b.run(t, "delayed verdict", func(t *testing.T) { delayVerdict(t, b) })
	b.run(t, "frozen servers", func(t *testing.T) { freezeServers(t, b) })
	b.run(t, "wrong clock", func(t *testing.T) { useHistoryWithWrongClock(t, b) })
	b.run(t, "time without history", func(t *testing.T) { leaveHistory(t, b) })
	b.run(t, "past drain", func(t *testing.T) { showPastDrain(t, b) })
	b.run(t, "resumed canary", func(t *testing.T) { resumeCanary(t, b) })
	b.run(t, "idle rule", func(t *testing.T) { warnOfIdleRule(t, b) })
	b.run(t, "dead leader", func(t *testing.T) { readDeadLeader(t, b) })
	b.run(t, "verdict", func(t *testing.T) { readVerdict(t, b) })
	b.run(t, "unsynced host", func(t *testing.T) { readUnsynced(t, b) })
	b.run(t, "no false alarm", func(t *testing.T) { raiseNoAlarm(t, b) })
	b.run(t, "incident", func(t *testing.T) { readIncident(t, b) })
	b.run(t, "dead or hung agent", func(t *testing.T) { loseAgent(t, b) })
	b.run(t, "point in time", func(t *testing.T) { freezeTime(t, b) })
	b.run(t, "live search", func(t *testing.T) { searchLive(t, b) })
	b.run(t, "failed refresh", func(t *testing.T) { failRefresh(t, b) })
	b.run(t, "purge on an open page", func(t *testing.T) { purgeOpenValue(t, b) })
	b.run(t, "old permission check", func(t *testing.T) { changeQuestion(t, b) })
	b.run(t, "failover", func(t *testing.T) { countServersAfterFailover(t, b) })
	b.run(t, "lost leader with ACLs", func(t *testing.T) { loseLeaderWithACLs(t, b) })
	b.run(t, "separate outages", func(t *testing.T) { listSeparateOutages(t, b) })
	b.run(t, "ignored rule", func(t *testing.T) { refuseIgnoredRule(t, b) })
	b.run(t, "write results", func(t *testing.T) { showWriteResults(t, b) })
	b.run(t, "revoked policy", func(t *testing.T) { keepPolicyRevoked(t, b) })
	b.run(t, "flags and TTL", func(t *testing.T) { keepFlagsAndTTL(t, b) })
	b.run(t, "second canary", func(t *testing.T) { addSecondCanary(t, b) })
	b.run(t, "deleted token", func(t *testing.T) { keepDraftWithoutToken(t, b) })
	b.run(t, "folders", func(t *testing.T) { manageFolders(t, b) })
	b.run(t, "folder in another datacenter", func(t *testing.T) { deleteRemoteFolder(t, b) })
	b.run(t, "quoted commands", func(t *testing.T) { quoteCommands(t, b) })
	b.run(t, "long ID on a shared node", func(t *testing.T) { readLongID(t, b) })
	b.run(t, "ACL facts", func(t *testing.T) { readACLFacts(t, b) })
	b.run(t, "conflict stays with its draft", func(t *testing.T) { keepConflictWithDraft(t, b) })
	b.run(t, "conflict over an identity", func(t *testing.T) { keepIdentityRevoked(t, b) })
	b.run(t, "conflict over a templated policy", func(t *testing.T) { keepTemplateRestricted(t, b) })
	b.run(t, "conflict during a save", func(t *testing.T) { revokeDuringSave(t, b) })
	b.run(t, "conflict over a drain", func(t *testing.T) { keepOtherDrain(t, b) })
	b.run(t, "conflict with a deletion", func(t *testing.T) { recreateDeletedKey(t, b) })
	b.run(t, "conflict over flags", func(t *testing.T) { compareFlags(t, b) })
	b.run(t, "dialog with hidden locks", func(t *testing.T) { admitHiddenLocks(t, b) })
	b.run(t, "dialog that ends sessions", func(t *testing.T) { nameEndedSessions(t, b) })
	b.run(t, "dialog for the own token", func(t *testing.T) { warnOfOwnToken(t, b) })
	b.run(t, "dialog for a dead server", func(t *testing.T) { removeDeadServer(t, b) })
	b.run(t, "dialog for a server that left", func(t *testing.T) { pruneLeftServer(t, b) })
	b.run(t, "slow save of each form", func(t *testing.T) { lockFormsDuringSave(t, b) })
	b.run(t, "slow save in the background", func(t *testing.T) { finishSaveInBackground(t, b) })
	b.run(t, "slow save without a response", func(t *testing.T) { admitUnansweredSave(t, b) })
	b.run(t, "message with a command", func(t *testing.T) { copyCommands(t, b) })
	b.run(t, "message that quotes a user", func(t *testing.T) { keepQuotedTextInNotes(t, b) })
	b.run(t, "message in a partly readable folder", func(t *testing.T) { browsePartlyReadableFolder(t, b) })
	b.run(t, "message for a local token", func(t *testing.T) { explainLocalToken(t, b) })
	b.run(t, "message for a deleted policy", func(t *testing.T) { untickDeletedPolicy(t, b) })
	b.run(t, "message for an unreplicated policy", func(t *testing.T) { editTokenWithoutReplication(t, b) })
	b.run(t, "message for an edit of a deleted policy", func(t *testing.T) { saveDeletedPolicy(t, b) })
	b.run(t, "message for an expiry", func(t *testing.T) { checkExpiry(t, b) })
	b.run(t, "navigation to a new key", func(t *testing.T) { createKeyInCurrentFolder(t, b) })
	b.run(t, "navigation in long lists", func(t *testing.T) { scrollToResult(t, b) })
	b.run(t, "navigation between instances", func(t *testing.T) { scrollToInstance(t, b) })
	b.run(t, "DNS rebinding", func(t *testing.T) { hideHeaders(t, b) })
}

func proxyTo(a *agenttest.Agent) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.HTTP})
	proxy.ErrorLog = log.New(io.Discard, "", 0) // the browser cancels requests routinely
	return proxy
}

// usePage exercises every view with ACLs disabled.
func usePage(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1", "Port": 80, "Tags": ["v2"], "Check": {"CheckID": "up", "TTL": "1h", "Status": "passing"}}`)
	a.Put(t, "/v1/kv/app/limit", "100\r\n200")

	// The proxy lets the test disconnect the browser from the agent.
	var lost, resumed atomic.Bool
	var streams atomic.Int32
	proxy := proxyTo(a)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if lost.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.URL.Path == "/v1/watch" {
			streams.Add(1)
			defer streams.Add(-1)
			if r.Header.Get("Last-Event-ID") != "" {
				resumed.Store(true)
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(site.Close)
	b.call("Page.navigate", map[string]any{"url": site.URL + "/"})
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) }) // cancels pending requests

	b.run(t, "the header shows the version", func(t *testing.T) {
		var self struct{ Muster struct{ Version string } }
		if err := a.GetJSON(t.Context(), "/v1/agent/self", &self); err != nil {
			t.Fatal(err)
		}
		b.until(fmt.Sprintf(`one('.version').textContent === %q`, self.Muster.Version))
	})
	b.run(t, "Keys logs no console error", func(t *testing.T) {
		b.consoleErrors()
		b.call("Page.navigate", map[string]any{"url": site.URL + "/ui/?#/keys/app/limit"})
		b.until(`one('.rows a', 'limit') && one('.step', 'Written') && one('button', 'History')`)
		for _, line := range b.consoleErrors() {
			t.Error(line)
		}
		b.open("#/services")
	})
	b.run(t, "live updates", func(t *testing.T) {
		b.click(".rows a", "web")
		b.until(`one('.why', 'Available.')`)
		a.Put(t, "/v1/agent/check/fail/up?note=no+disk", "")
		b.until(`one('.why', 'Unavailable') && one('.checks pre', 'no disk')`)
		b.until(`one('.rows a', 'web').textContent.includes('critical')`)
		a.Put(t, "/v1/agent/service/register", `{"Name": "later"}`)
		b.until(`one('.rows a', 'later')`)
	})
	b.run(t, "user input is escaped", func(t *testing.T) {
		name, err := json.Marshal(markup)
		if err != nil {
			t.Fatal(err)
		}
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %[1]s, "Address": "10.0.0.3", "NodeMeta": {"a": %[1]s}, "Service": {"Service": %[1]s, "Tags": [%[1]s], "Meta": {"b": %[1]s}},
			"Check": {"Name": %[1]s, "Notes": %[1]s, "Status": "critical", "Output": %[1]s, "ServiceID": %[1]s}}`, name))
		a.Put(t, "/v1/kv/"+url.PathEscape(markup), markup)
		a.Put(t, "/v1/session/create", fmt.Sprintf(`{"Name": %s}`, name))
		for view, where := range map[string][]string{
			"#/services": {".rows .name", ".tags", ".cards a", ".cards pre"}, "#/services/" + url.PathEscape(markup): {"h1", ".instance .name", ".checks b", ".checks p", ".checks pre", ".facts code"},
			"#/nodes/" + url.PathEscape(markup): {".rows .name", "h1", ".facts code", ".instance .name", ".where"}, "#/keys/" + url.PathEscape(markup): {"h1", "pre.value"}, "#/sessions": {".rows .name"},
		} {
			b.open(view)
			for _, selector := range where {
				b.until(fmt.Sprintf(`one(%q, %s)`, selector, name))
			}
			if n := b.eval(`document.querySelectorAll('img, #app script').length`); n != 0.0 {
				t.Errorf("%s: %v elements were created from user input", view, n)
			}
		}
	})
	b.run(t, "drafts and edit conflicts", func(t *testing.T) {
		b.open("#/keys/app/limit")
		b.click(".detail button", "Edit")
		b.until(`document.activeElement.matches('textarea')`)
		b.write("1")
		b.click("nav a", "Services")
		b.until(`one('h1', 'down')`)
		b.open("#/keys/app/limit")
		b.until(`one('.rows a', 'limit').textContent.includes('unsaved') && one('textarea').value.length === 8`)
		b.click("button", "Save")
		b.until(`one('pre.value', '200') && !one('textarea')`)
		mine, err := a.ReadKey(t.Context(), "app/limit", "")
		if err != nil || mine != "1100\r\n200" && mine != "100\r\n2001" {
			t.Errorf("saved %q (%v)", mine, err)
		}
		b.click(".detail button", "Edit")
		b.until(`document.activeElement.matches('textarea')`)
		a.Put(t, "/v1/kv/app/limit", "theirs")
		b.write("mine")
		b.until(`one('[role=alert]', 'theirs') && one('button', 'Save').disabled`)
		if now, err := a.ReadKey(t.Context(), "app/limit", ""); err != nil || now != "theirs" {
			t.Errorf("the key has %q (%v)", now, err)
		}
		b.click("button", "Cancel")
		b.click("dialog button", "Discard")
		b.until(`one('pre.value', 'theirs') && !one('textarea')`)
	})
	b.run(t, "invalid JSON needs confirmation", func(t *testing.T) {
		a.Put(t, "/v1/kv/app/settings", `{"timeout": "1s"}`)
		b.open("#/keys/app/settings")
		b.until(`one('pre.value', '1s')`)
		save := func(value string) {
			b.click(".detail button", "Edit")
			b.fill("textarea", value)
			b.click("button", "Save")
		}
		save(`{"timeout": "2s"}`)
		b.until(`one('pre.value', '2s') && !one('textarea')`)
		save(`{"timeout": "5s",,}`)
		b.until(`one('dialog', 'invalid JSON')`)
		b.click("dialog button", "Cancel")
		b.until(`!one('dialog') && one('textarea').value.includes(',,')`)
		integration.ExpectBody(t, a, "/v1/kv/app/settings?raw", `{"timeout": "2s"}`)
		b.click("button", "Save")
		b.click("dialog button", "Save anyway")
		b.until(`one('pre.value', ',,') && !one('textarea')`)
	})
	b.run(t, "history", func(t *testing.T) {
		a.Put(t, "/v1/kv/app/colour", "green")
		a.Put(t, "/v1/kv/app/colour", "blue")
		b.eval(`location.hash = '#/keys/app/colour'`)
		b.until(`all('.step', 'Written').length === 2`)
		b.eval(`all('.step', 'Written')[1].click()`)
		b.until(`one('.then', 'green') && one('.now', 'blue')`)
		b.click("button", "Restore this value")
		b.click("dialog button", "Restore")
		b.until(`all('.step', 'Written').length === 3`)
		if now, err := a.ReadKey(t.Context(), "app/colour", ""); err != nil || now != "green" {
			t.Errorf("the key has %q (%v)", now, err)
		}
		b.click("nav a", "Services")
		b.until(`one('.rows a', 'later')`)
		b.click("button", "History")
		b.until(`one('.past [type=range]')`)
		b.eval(`((slider) => { slider.value = slider.min; slider.dispatchEvent(new Event('input', { bubbles: true })); })(one('.past [type=range]'))`)
		b.until(`!one('.rows a', 'later')`)
		b.click("button", "Back to live")
		b.until(`one('.rows a', 'later')`)
	})
	b.run(t, "a purged value cannot be restored", func(t *testing.T) {
		a.Put(t, "/v1/kv/app/password", "secret")
		if status, body, err := a.Do(t.Context(), http.MethodDelete, "/v1/kv/app/password?purge", nil); err != nil || status != http.StatusOK {
			t.Fatalf("purge: %d %s %v", status, body, err)
		}
		b.open("#/keys/app/password")
		b.click(".step", "Written")
		b.until(`one('.detail', 'was purged') && !one('button', 'Restore')`)
	})
	b.run(t, "keyboard navigation", func(t *testing.T) {
		b.click("nav a", "Services")
		b.until(`one('.rows a', 'later')`)
		b.eval("document.activeElement.blur()")
		b.press("/")
		b.write("later")
		b.until(`all('.rows a').length === 1`)
		b.press("ArrowDown", "Enter")
		b.until(`one('h1', 'later') === document.activeElement`)
		b.press("Escape")
		b.until(`document.activeElement.matches('.rows a')`)
	})
	b.run(t, "thousands of services", func(t *testing.T) {
		a.Put(t, "/v1/catalog/register", `{"Node": "n2", "Address": "10.0.0.2"}`)
		for from := 0; from < 5000; from += 100 {
			ops := []map[string]any{}
			for i := from; i < from+100; i++ {
				ops = append(ops, map[string]any{"Service": map[string]any{"Verb": "set", "Node": "n2", "Service": map[string]any{"ID": fmt.Sprint("s", i), "Service": fmt.Sprintf("many-%04d", i)}}})
			}
			body, err := json.Marshal(ops)
			if err != nil {
				t.Fatal(err)
			}
			a.Put(t, "/v1/txn", string(body))
		}
		b.eval("(document.querySelector('.search').focus(), document.querySelector('.search').select())")
		b.write("many")
		b.until(`one('.rows li').ariaSetSize === '5000'`)
		b.press("ArrowDown", "End")
		b.until(`document.activeElement.textContent.includes('many-4999')`)
		if n := b.eval(`document.querySelectorAll('*').length`).(float64); n > 1000 {
			t.Errorf("%v elements are in the page", n)
		}
	})
	b.run(t, "thousands of instances on a node", func(*testing.T) {
		a.Put(t, "/v1/catalog/register", `{"Node": "n2", "Address": "10.0.0.2", "Check": {"Name": "c", "ServiceID": "s4000", "Status": "critical"}}`)
		b.open("#/nodes/n2")
		b.until(`one('h2', '5,000 instances') && one('.instance').textContent.includes('s4000') && all('*').length < 1500`)
		b.fill(".narrow", "many-4999")
		b.until(`all('.instance').length === 1 && one('.instance', 's4999')`)
	})
	b.run(t, "a lost connection", func(t *testing.T) {
		b.open("#/services/web")
		b.until(`one('.why', 'Unavailable')`)
		lost.Store(true)
		site.CloseClientConnections()
		b.until(`one('[role=status]', 'Connection lost')`)
		a.Put(t, "/v1/agent/check/pass/up", "")
		resumed.Store(false)
		lost.Store(false)
		b.until(`one('[role=status]', 'Live') && one('.why', 'Available.')`)
		agenttest.Eventually(t, "exactly one stream resumes", func() error {
			if n := streams.Load(); n != 1 || !resumed.Load() {
				return fmt.Errorf("%d streams open, resumed: %v", n, resumed.Load())
			}
			return nil
		})
	})
}
