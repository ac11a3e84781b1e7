package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func editTraffic(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for i, tag := range []string{"stable", "canary"} {
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(
			`{"Name": "web", "ID": "web-%d", "Port": %[1]d, "Tags": [%q], "Locality": {"Region": "r", "Zone": "z%[1]d"}, "Weights": {"Passing": 95, "Warning": 1}, "Check": {"TTL": "1h", "Status": "passing"}}`, i+1, tag))
	}
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/services/web")})
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.until(`all('.share', 'weight 95 50%').length === 2`)

	b.until(`one('.instance .where', 'zone z2')?.querySelector('.tag').textContent === 'canary' && one('.headings', 'Traffic')`)

	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Weight": 0}], "PreferZone": true, "MaxOverloadPercent": 20}`)
	b.until(`one('.problem', 'All instances are drained') && one('.tally', 'drained')?.parentNode.querySelector('.critical') && !one('.instance .passing')`)
	b.until(`one('.traffic', 'weight 0')`)
	b.click("button", "Change weights")
	b.click("button", "Remove")
	b.click("button", "Save")
	b.until(`one('.traffic', 'policy: prefers the') && one('.traffic', 'overload of 20%') && !one('.problem')`)

	b.click("button", "Change weights")
	b.click("[name=PreferZone]", "")
	b.click("button", "Add rule")
	b.fill("[name=Tag]", "canary")
	b.fill("[name=Weight]", "5")
	b.fill("[name=MinHealthyPercent]", "50")
	b.until(`one('.rule', '1 instance')`)
	b.click("button", "Save")
	b.until(`one('.share', 'weight 5 5%') && one('.share', 'weight 95 95%') && one('.traffic', 'tag canary: weight 5; fails open below 50%')`)
	integration.ExpectWeights(t, a, integration.PortWeights{1: 95, 2: 5}, "web.service.consul.")

	b.click("button", "Change weights")
	b.until(`((list) => { list.selectedIndex = 1; return list.dispatchEvent(new Event('change')); })(one('.policy select'))`)
	b.until(`all('.rule').length === 2`)
	b.fill("[name=Weight]", "0")
	a.Put(t, "/v1/traffic/web", fmt.Sprintf(`{"Weights": [{"Tag": %q, "Weight": 7}]}`, markup))
	b.until(`one('[role=alert]', '<img') && one('button', 'Save').disabled && !one('img')`)
	b.click("button", "Keep my version")
	b.click("button:enabled", "Save")
	b.until(`one('.share', 'excluded 0%') && one('.share', 'weight 5 100%')`)
	b.click(".instance", "web-1")
	b.until(`one('.why', 'The traffic policy gives it weight 0')`)
	b.click(".why summary", "Recent changes")
	b.until(`one('.changes', 'the traffic policy gave it weight 0') && one('.changes', 'the traffic policy stopped giving it weight 0')`)

	a.Put(t, "/v1/agent/check/fail/service:web-2", "")
	b.until(`one('.problem', 'Failing open') && one('.tally', 'failing open') && one('.share', 'weight 5 100%') && one('.traffic', 'weight 0')`)

	b.click("button", "Change weights")
	b.click("button", "Remove")
	b.until(`all('.rule').length === 1`)
	b.click("button", "Remove")
	b.fill("[name=MinHealthyPercent]", "0")
	b.click("button", "Save")
	b.until(`one('.traffic', 'none') && one('.share', 'weight 95 100%') && !one('.problem')`)
	integration.ExpectBody(t, a, "/v1/traffic", "[]")

	a.Put(t, "/v1/agent/check/pass/service:web-2", "")
	b.click("button", "Change weights")
	b.click("button", "Add canary")
	b.fill("[name=Percent]", "2.5")
	b.click("button", "Save")
	b.until(`one('.share', ' 2.5%') && one('.share', ' 97.5%') && one('.traffic', 'tag canary: 2.5%')`)
}

// warnOfDualStackCanary checks that the editor's preview and the saved policy both warn about a
// canary that gets all calls of the clients that prefer IPv6.
func warnOfDualStackCanary(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-old", "Address": "192.0.2.1", "Port": 80, "Weights": {"Passing": 95, "Warning": 1}}`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-new", "Address": "192.0.2.2", "Port": 80, "Tags": ["canary"],
		"TaggedAddresses": {"lan_ipv6": {"Address": "2001:db8::2", "Port": 80}}}`)
	b.load(a.URL("/ui/#/services/web"))
	defer b.load("about:blank")
	b.click("button", "Change weights")
	b.click("button", "Add rule")
	b.fill("[name=Tag]", "canary")
	b.fill("[name=Weight]", "5")
	b.until(`one('.effect .problem', 'send "web-new" all their calls instead of 5.0%')`)
	b.click("button", "Save")
	b.until(`!one('.effect') && one('.problem', 'send "web-new" all their calls instead of 5.0%')`)
}
