package ui_test

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// watchLoading checks what the Web UI shows while it loads. It delays first the page's script, and
// then the list of services.
func watchLoading(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	defer b.call("Fetch.disable", map[string]any{})
	for _, c := range []struct{ name, held, want string }{
		{"script", "*/app.js", `one('#app', 'Loading…') && !one('.top')`},
		{"data", "*summary*", `one('.version') && one('.state', 'Loading…') && one('main .empty', 'Loading…')`},
	} {
		b.call("Fetch.enable", map[string]any{"patterns": []any{map[string]any{"urlPattern": c.held}}})
		b.call("Page.navigate", map[string]any{"url": a.URL("/ui/?" + c.name)})
		b.until(c.want)
		b.call("Fetch.disable", map[string]any{})
		b.until(`one('.rows a') && one('.state', 'Live') && !one('#app', 'Loading…')`)
	}
}
