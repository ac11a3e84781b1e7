package ui_test

// These tests check that a traffic rule does what the user expects of it.

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// editCanary opens the traffic editor of a service with two stable instances and a canary.
func editCanary(t *testing.T, b *browser, rules string) *agenttest.Agent {
	a := agenttest.Start(t, withUI())
	for i, tag := range []string{"stable", "stable", "canary"} {
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "ID": "web-%d", "Tags": [%q]}`, i+1, tag))
	}
	a.Put(t, "/v1/traffic/web", `{"Weights": [`+rules+`]}`)
	b.visit(t, a.URL("/ui/#/services/web"))
	b.until(`all('.instance').length === 3`)
	b.click("button", "Change weights")
	return a
}

func resumeCanary(t *testing.T, b *browser) {
	a := editCanary(t, b, `{"Tag": "canary", "Percent": 5}`)
	b.fill(".rule [type=number]", "0")
	b.click("button", "Save")
	b.until(`one('.share', 'excluded') && one('.traffic', 'weight 0')`)
	b.load(a.URL("/ui/#/services/web"))
	b.click("button", "Change weights")
	b.fill(".rule [type=number]", "10")
	b.until(`one('.result', 'tag canary: 10%')`)
	b.review("resumed-canary")
	b.click("button", "Save")
	b.click("dialog button", "Save anyway") // the agent warns that the exclusion ends
	b.until(`one('.traffic', 'tag canary: 10%') && one('.share', ' 10%')`)

	// Nothing tells the unit of any other rule with 0, so the user must choose one.
	for unit, want := range map[string]string{"percentage": "web-3: 10%", "weight": "web-3: weight 10"} {
		a.Put(t, "/v1/traffic/web", `{"Weights": [{"ServiceID": "web-3", "Percent": 0}]}`)
		b.until(`one('.traffic', 'web-3: weight 0')`)
		b.click("button", "Change weights")
		b.until(`one('.rule', 'No traffic') && !one('.rule [type=number]') && one('.result', 'web-3: weight 0')`)
		b.review("rule-without-unit")
		b.click("button", "Use a "+unit)
		b.fill(".rule [type=number]", "10")
		b.click("button", "Save")
		b.click("dialog button", "Save anyway")
		b.until(fmt.Sprintf(`one('.traffic', %q)`, want))
	}
}

func warnOfIdleRule(t *testing.T, b *browser) {
	a := editCanary(t, b, `{"Node": "retired", "Weight": 3}`)
	b.click("button", "Add canary")
	b.fill(`[aria-label="Rule 2"] [name=Tag]`, "canery")
	const warning = `'.effect .problem', '“tag canery” matches no instance'`
	b.until(`one(` + warning + `)`)
	b.eval(`one('.effect').scrollIntoView({ block: 'end' })`)
	b.review("idle-rule")
	b.click("button", "Save")
	b.until(`one('dialog .problem', 'canery') && !one('dialog', 'retired')`) // the user has not changed that rule
	b.review("idle-rule-dialog")
	b.click("dialog button", "Cancel")
	if policy := getJSON[struct{ Weights []any }](t, a, "/v1/traffic/web"); len(policy.Weights) != 1 {
		t.Errorf("saved %v without confirmation", policy)
	}
	b.click("button:enabled", "Save")
	b.click("dialog button", "Save anyway") // a rule may precede its instances
	b.until(`one('.traffic', 'tag canery: 5%')`)

	b.click("button", "Change weights")
	b.fill(`[aria-label="Rule 2"] [name=Tag]`, "canary")
	b.click("button", "Save")
	b.until(`one('.traffic', 'tag canary: 5%')`)
}
