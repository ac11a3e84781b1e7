package ui_test

// These tests open several visible windows, which share the browser's six connections to an agent.

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// window is a further window of a browser.
type window struct {
	b               *browser
	target, session string
}

// openWindow loads a page in a new, visible window, which is closed when the test ends.
func (b *browser) openWindow(t *testing.T, address string) *window {
	t.Helper()
	w := &window{b: b, target: text(b.call("Target.createTarget", map[string]any{"url": "about:blank", "newWindow": true})["targetId"])}
	t.Cleanup(w.close)
	w.session = text(b.call("Target.attachToTarget", map[string]any{"targetId": w.target, "flatten": true})["sessionId"])
	w.do(func() {
		b.call("Runtime.enable", nil)
		b.call("Log.enable", nil)
		b.resize(1200)
		b.call("Page.navigate", map[string]any{"url": address})
	})
	return w
}

// do directs the browser's methods at the window while steps runs.
func (w *window) do(steps func()) {
	w.b.t.Helper()
	outer := w.b.session
	defer func() { w.b.session = outer }()
	w.b.session = w.session
	steps()
}

func (w *window) until(expression string) {
	w.b.t.Helper()
	w.do(func() { w.b.until(expression) })
}

func (w *window) close() {
	_, _ = w.b.try("Target.closeTarget", map[string]any{"targetId": w.target}) // fails if the test has closed it
}

// forbid records the page's text if an expression is true after any change of the page. The
// returned function fails the test if that has happened.
func (b *browser) forbid(expression string) (check func()) {
	b.t.Helper()
	record := fmt.Sprintf("window[%q]", expression)
	b.eval(`(new MutationObserver(() => { if (` + expression + `) ` + record + ` ??= document.body.innerText; })
		.observe(document.body, { subtree: true, childList: true, attributes: true, characterData: true }), true)`)
	return func() {
		b.t.Helper()
		if page := b.eval(record); page != nil {
			b.t.Errorf("the page has met the condition %s:\n%v", expression, page)
		}
	}
}

// streamCounter is a proxy for an agent that counts the open change streams.
type streamCounter struct {
	agent   *agenttest.Agent
	proxy   http.Handler
	streams atomic.Int32
}

func (s *streamCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/watch" {
		s.streams.Add(1)
		defer s.streams.Add(-1)
	}
	r.Host = s.agent.HTTP // the agent refuses reboundName
	s.proxy.ServeHTTP(w, r)
}

func (s *streamCounter) expect(t *testing.T, want int32) {
	t.Helper()
	agenttest.Eventually(t, "the streams are counted", func() error {
		got := s.streams.Load()
		return integration.Check(got == want, "%d streams are open, want %d", got, want)
	})
}

func useTenWindows(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	counter := &streamCounter{agent: a, proxy: proxyTo(a)}
	site := newFaultySite(t, a)
	t.Cleanup(site.CloseClientConnections) // the stream of a closed window can linger
	site.intercept("", counter.ServeHTTP)
	address := strings.Replace(site.URL, "127.0.0.1", reboundName, 1) + "/ui/#/" // not a secure context

	// Each window watches something else: the even ones a service, and the odd ones a key.
	var windows []*window
	var checks []func()
	change := func(i int, value string) {
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "item-%d", "Tags": [%q]}`, i, value))
		a.Put(t, fmt.Sprint("/v1/kv/item-", i), value)
	}
	shows := func(value string) string {
		return fmt.Sprintf(`(one('.instance .tag', %q) && one('.rows .tags', %[1]q) || one('pre.value', %[1]q)) && %s`, value, isLive)
	}
	changeAll := func(value string) {
		t.Helper()
		for i := range windows {
			change(i, value)
		}
		for _, w := range windows {
			w.until(shows(value))
		}
	}
	for i := range 10 {
		change(i, "first")
		w := b.openWindow(t, fmt.Sprint(address, []string{"services", "keys"}[i%2], "/item-", i))
		w.until(shows("first"))
		w.do(func() { checks = append(checks, b.forbid(`one('.doubt') || one('.state.lost')`)) })
		windows = append(windows, w)
	}
	changeAll("second")
	for i, w := range windows {
		w.until(`!document.hidden && !isSecureContext`)
		if i%2 == 1 {
			w.do(func() {
				b.click(".detail button", "Edit")
				b.fill("textarea", "written")
				b.click("button", "Save")
				b.until(`!one('textarea') && one('pre.value', 'written')`)
			})
		}
	}
	for i, w := range windows {
		w.do(checks[i])
	}
	counter.expect(t, 1)

	// Requests that wait for frozen servers occupy all six connections, but the agent still responds.
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	for i, w := range windows {
		w.do(func() { checks[i] = b.forbid(`one('.state', 'Connection lost')`) })
	}
	site.intercept("", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			hang(w, r)
		} else {
			counter.ServeHTTP(w, r)
		}
	})
	for i, w := range windows {
		w.until(`one('.state', 'No server responds')`)
		w.do(checks[i])
	}

	site.intercept("", hang)
	for _, w := range windows {
		w.until(`one('.state', 'Connection lost') && one('.doubt')`)
	}
	site.intercept("", counter.ServeHTTP)
	site.CloseClientConnections()
	changeAll("third")

	// The last window has the stream. It says nothing when it is closed, as if it had crashed.
	windows[9].close()
	windows = windows[:9]
	changeAll("fourth")
	counter.expect(t, 1)
}

// streamInUsedWindow checks which of two windows gets its changes from a stream, without a delay.
func streamInUsedWindow(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "1")
	counter := &streamCounter{agent: a, proxy: proxyTo(a)}
	site := httptest.NewServer(counter)
	t.Cleanup(site.Close)
	key := b.openWindow(t, site.URL+"/ui/#/keys/limit")
	counter.expect(t, 1)
	sessions := b.openWindow(t, site.URL+"/ui/#/sessions") // needs no stream
	counter.expect(t, 0)
	remove(t, a, "/v1/kv/limit")
	key.until(`one('.head', 'does not exist')`)
	key.do(func() { b.press("End") })
	counter.expect(t, 1)
	sessions.do(func() { b.press("End") })
	counter.expect(t, 0)
	sessions.close()
	counter.expect(t, 1)
}

// streamOverHTTP2 checks that no window polls if the browser does not limit the requests.
func streamOverHTTP2(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	counter := &streamCounter{agent: a, proxy: proxyTo(a)}
	site := httptest.NewUnstartedServer(counter)
	site.EnableHTTP2 = true
	site.StartTLS()
	t.Cleanup(site.Close)
	for i := range 3 {
		b.openWindow(t, "about:blank").do(func() {
			b.call("Security.setIgnoreCertificateErrors", map[string]any{"ignore": true})
			b.load(fmt.Sprint(site.URL, "/ui/#/keys/item-", i))
			b.until(isLive)
		})
	}
	counter.expect(t, 3)
}
