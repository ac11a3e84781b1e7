package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/integration"
)

// drainBesideCanary makes edits that affect other rules.
func drainBesideCanary(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for i, tag := range []string{"stable", "stable", "canary"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "app-%d", "Address": "10.0.0.%[1]d", "Service": {"Service": "web", "ID": "web-%[1]d", "Port": %[1]d, "Tags": [%q]}}`, i+1, tag))
	}
	expect := func(want integration.PortWeights) {
		t.Helper()
		integration.ExpectWeights(t, a, want, "/v1/health/service/web?passing")
	}
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}, {"Node": "app-3", "Weight": 0}]}`)
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/services/web")})
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.until(`one('.traffic', 'on app-3: drain not in effect for 1 instance') && one('.share', ' 5%') && !one('.share', 'weight')`)

	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}], "WeightMeta": "weight"}`)
	b.until(`one('.traffic', 'metadata key')`)
	b.click("button", "Change weights")
	b.click("button", "Add rule")
	b.fill(`[aria-label="Rule 2"] [name=Node]`, "app-3")
	b.fill("[name=Weight]", "2")
	b.until(`one('.effect .problem', 'from 5.0% to 50.0%')`)
	b.fill("[name=Weight]", "0")
	b.click("button", "Save")
	b.until(`one('dialog', 'the drain of node "app-3" comes first')`)
	b.click("dialog button", "Save anyway")
	b.until(`one('.traffic', 'on app-3: drained; tag canary: 5%; weights in the metadata key')`)
	expect(integration.PortWeights{1: 1, 2: 1})

	b.click(".drain", "End drain")
	b.click("dialog button", "End drain")
	b.until(`!one('.drain', 'End drain')`)
	expect(integration.PortWeights{1: 19, 2: 19, 3: 2})

	drain := func(n int) {
		b.click(fmt.Sprintf(`[aria-label="Drain: web-%d on app-%[1]d"][aria-disabled=false]`, n), "")
	}
	drain(1)
	b.until(`one('dialog tr', 'web-2 on app-247.5%95%') && !one('dialog .problem')`)
	b.click("dialog button", "Drain")
	b.until(`one('.drain', 'End drain') && one('.share', 'drained')`)
	expect(integration.PortWeights{2: 19, 3: 1})
	b.resize(390)
	b.until(`all('.detail').every((e) => e.scrollWidth <= e.clientWidth)`)
	b.resize(1200)

	drain(2)
	b.until(`one('dialog .problem', 'gives its instances 100.0%')`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "stable", "Weight": 0}]}`)
	b.click("dialog button", "Drain")
	b.until(`one('.instances .problem', 'Not saved') && all('.drain', 'End drain').length === 2`)
	drain(3)
	b.until(`one('dialog', 'Stop all traffic?')`)
	b.click("dialog button", "Cancel")
	expect(integration.PortWeights{3: 1})

	b.click("button", "Change weights")
	b.click("button", "Remove")
	b.fill("[name=WeightMeta]", "a b")
	b.until(`one('.policy .problem', 'WeightMeta must be')`)
	b.fill("[name=WeightMeta]", "")
	b.click("button", "Save")
	b.until(`one('.traffic', 'none')`)
	integration.ExpectBody(t, a, "/v1/traffic", "[]")
}
