package ui_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// reboundName is a public host name that the browser resolves to the loopback address.
const reboundName = "rebound.example.com"

// hideHeaders reads keys from a page whose host name leads to the agent, as after DNS rebinding.
// The page hides every header that it can.
func hideHeaders(t *testing.T, b *browser) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/kv/password", "correct-horse")
	// Some browsers let a page replace User-Agent. Chromium allows that only through DevTools.
	b.call("Emulation.setUserAgentOverride", map[string]any{"userAgent": "app/1.0"})
	defer b.call("Emulation.setUserAgentOverride", map[string]any{"userAgent": ""})
	for host, want := range map[string]string{"localhost": "200", reboundName: "403"} {
		b.call("Page.navigate", map[string]any{"url": strings.Replace(a.URL("/v1/status/leader"), "127.0.0.1", host, 1)})
		b.until(fmt.Sprintf("location.hostname === %q", host))
		for _, headers := range []string{`{}`, `{"Accept-Language": ""}`, `{"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}`} {
			got := b.eval(`fetch("/v1/kv/?recurse", {referrerPolicy: "no-referrer", headers: ` + headers + `}).then((r) => r.status)`)
			if text(got) != want {
				t.Errorf("a page at %s with the headers %s got status %v, want %s", host, headers, got, want)
			}
		}
	}
}
