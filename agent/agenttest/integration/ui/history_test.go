package ui_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// shiftClock sets the page's clock ahead.
func (b *browser) shiftClock(by time.Duration) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`((now) => { Date.now = () => now() + %d; })(Date.now)`, by.Milliseconds()))
}

func useHistoryWithWrongClock(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "one")
	const shown = `one('.past [type=range]') && one('pre.value', 'one') && one('.detail', 'read-only') && !one('.problem')`
	b.visit(t, "about:blank")
	for _, shift := range []time.Duration{5 * time.Second, time.Hour, -time.Hour} {
		b.load(a.URL("/ui/#/keys/limit"))
		b.until(isLive)
		b.shiftClock(shift)
		check := b.forbid(`one('.problem') || one('h1', 'No history')`)
		b.click("button", "History")
		b.until(shown)
		check()
		b.until(`Math.abs(one('.past [type=range]').max - new Date()) < 600_000`) // only Date.now is shifted
	}
}

func leaveHistory(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "one")
	status, snapshot, err := a.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
	if err != nil || status != http.StatusOK {
		t.Fatalf("cannot save a snapshot: %d %v", status, err)
	}
	a.Put(t, "/v1/snapshot", snapshot) // discards the history
	b.visit(t, "about:blank")
	for _, view := range []string{"", "services/consul", "nodes", "keys/limit"} {
		b.load(a.URL("/ui/#/" + view + "?at=2020-01-01T00:00:00Z"))
		b.until(`one('h1', 'No history for 20') && one('.head', 'history begins at') && !one('.problem') && !one('main', 'index')`)
	}
	b.review("history-too-old")
	b.click("button", "Show the earliest time")
	b.until(`one('.past') && one('pre.value', 'one') && !one('.problem')`)

	b.fill("[name=at]", "2099-01-01 00:00")
	b.press("Enter")
	b.until(`one('h1', 'No history for 2099') && one('.head', 'in the future') && !one('.problem')`)
	b.review("history-in-the-future")
	b.click("button", "Show the latest time")
	b.until(`one('.past') && one('pre.value', 'one') && !one('.problem')`)
}

func showPastDrain(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for _, node := range []string{"app-1", "app-2"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": "web"}}`, node))
	}
	a.Put(t, "/v1/drains", `{"Node": "app-1"}`)
	const drained = `((row) => row.querySelector('.badge').textContent === 'drained' && !row.querySelector('.passing'))(one('.rows a', 'app-1'))
		&& one('.rows a', 'app-2').querySelector('.passing') && one('.instance .badge', 'drained') && !one('.instance .passing')`
	b.visit(t, a.URL("/ui/#/nodes/app-1"))
	b.until(`one('.why', 'Drained')`)
	b.click("button", "History")
	b.until(`one('.past')`)
	remove(t, a, "/v1/drains?node=app-1")
	b.load(text(b.eval(`location.href`)))
	b.until(`one('.past') && ` + drained)
	b.review("history-drained-node")
	b.open("#/nodes?" + text(b.eval(`location.hash.split('?')[1]`)))
	b.until(`!document.querySelector('.split.open')`)
	b.review("history-drained-list")
	b.click("button", "Back to live")
	b.click(".rows a", "app-1")
	b.until(`one('.rows a', 'app-1').querySelector('.passing') && !one('.badge')`)
	a.Put(t, "/v1/drains", `{"Node": "app-1"}`)
	b.until(drained)
}
