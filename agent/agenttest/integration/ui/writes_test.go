package ui_test

// These tests check that the UI shows the result of a write, and writes only what the user changed.

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func refuseIgnoredRule(t *testing.T, b *browser) {
	a := startAsManager(t, b)
	const misspelled = `key_prefx "secret/" { policy = "deny" }`
	b.open("#/access/policies?new")
	b.until(`one('h1', 'New policy')`)
	b.fill("form input", "team")
	b.fill("textarea", misspelled)
	b.click("button", "Create")
	b.until(`one('form [role=alert]', '"key_prefx"') && one('textarea').value.includes('secret/')`)
	b.review("ignored-rule")
	integration.AwaitResponse(t, a, "GET /v1/acl/policy/name/team", 404, "does not exist")
	b.fill("textarea", `key_prefix "secret/" { policy = "deny" }`)
	b.click("button", "Create")
	b.until(`one('h1', 'team')`)
	b.click(".detail a", "Edit")
	b.fill("textarea", misspelled)
	b.click("button", "Save")
	b.until(`one('form [role=alert]', '"key_prefx"')`)
	integration.AwaitResponse(t, a, "GET /v1/acl/policy/name/team", 200, "key_prefix")
	b.click("button", "Cancel")
	b.click("dialog button", "Discard")

	// A policy that already has such a rule can be renamed, and the UI shows the agent's warning.
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "legacy", "Rules": %q}`, misspelled))
	b.click(".rows a", "legacy")
	b.until(`one('.detail .warning', 'key_prefx')`)
	b.click(".detail a", "Edit")
	b.fill("form input", "renamed")
	b.click("button", "Save")
	b.until(`one('h1', 'renamed') && one('.outcome', 'key_prefx') && one('.facts')`)
	b.review("write-warning")
	b.click("button", "Dismiss")
	b.until(`!one('.outcome')`)
}

func showWriteResults(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "1")
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/keys/limit")
	deleteKey := func() {
		b.click(".detail button", "Delete")
		b.click("dialog button", "Delete")
	}
	site.intercept("DELETE", outOfOrder)
	deleteKey()
	b.until(`one('.detail [role=alert]', 'out of order')`)
	b.review("failed-deletion")

	left := make(chan struct{})
	site.intercept("DELETE", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-left:
			outOfOrder(w, r)
		case <-r.Context().Done():
		}
	})
	deleteKey()
	b.click("nav a", "Sessions")
	b.until(`one('h1', '0 locks')`)
	close(left)
	b.until(`one('.outcome', 'out of order')`)
}

func keepPolicyRevoked(t *testing.T, b *browser) {
	a := startAsManager(t, b)
	for _, name := range []string{"first", "second", "third"} {
		a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": %q}`, name))
	}
	id := integration.UUID(50)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "Description": "job", "Policies": [{"Name": "first"}, {"Name": "second"}, {"Name": "third"}]}`, id))
	a.Put(t, "/v1/acl/role", `{"Name": "crew", "Policies": [{"Name": "first"}, {"Name": "second"}, {"Name": "third"}]}`)
	role := getJSON[struct{ ID string }](t, a, "/v1/acl/role/name/crew").ID
	for _, c := range []struct{ view, path, fields string }{
		{"tokens/" + id, "/v1/acl/token/" + id, `"Description": "job"`},
		{"roles/" + role, "/v1/acl/role/" + role, `"Name": "crew"`},
	} {
		b.open("#/access/" + c.view)
		b.until(`one('.facts a', 'third')`)
		a.Put(t, c.path, `{`+c.fields+`, "Policies": [{"Name": "first"}, {"Name": "second"}]}`)
		b.click(".detail a", "Edit")
		b.until(`one('fieldset label', 'third') && all('fieldset :checked').length === 2`)
		b.fill(".editor > label:last-of-type input", "mine")
		a.Put(t, c.path, `{`+c.fields+`, "Policies": [{"Name": "first"}]}`)
		b.click("button", "Save")
		b.until(`one('[role=alert] .then', 'Policy: second') && all('fieldset :checked').length === 1`)
		b.eval(`one('.conflict').scrollIntoView()`)
		b.review("acl-conflict")
		b.click("button:enabled", "Save")
		b.until(`one('.head', 'mine') && one('.facts')`)
		got := getJSON[struct {
			Description string
			Policies    []struct{ Name string }
		}](t, a, c.path)
		if fmt.Sprint(got) != "{mine [{first}]}" {
			t.Errorf("%s: got %v", c.view, got)
		}
	}
}

func keepFlagsAndTTL(t *testing.T, b *browser) {
	const flags = "3304740253564472344" // those of a lock
	a := agenttest.Start(t, withUI())
	for _, value := range []string{"old", "new"} {
		a.Put(t, "/v1/kv/leader?ttl=1h&flags="+flags, value)
	}
	expect := func(value string) {
		t.Helper()
		b.until(fmt.Sprintf(`one('pre.value[aria-label]', %q) && !one('textarea')`, value))
		integration.AwaitResponse(t, a, "GET /v1/kv/leader", 200, flags)
		if b.eval(`fetch('/v1/kv/leader').then((r) => r.headers.get('X-Muster-Ttl') > 3000)`) != true {
			t.Errorf("writing %q has removed the TTL", value)
		}
	}
	b.visit(t, a.URL("/ui/#/keys/leader"))
	b.until(`one('.facts', '` + flags + `') && all('.step').length === 2`)
	b.eval(`all('.step')[1].click()`)
	b.click("button", "Restore this value")
	b.click("dialog button", "Restore")
	expect("old")
	b.click(".detail button", "Edit")
	b.fill("textarea", "edited")
	a.Put(t, "/v1/kv/leader?ttl=1h&flags="+flags, "theirs")
	b.until(`one('.conflict .then', 'old') && one('.conflict .now', 'theirs')`)
	b.review("key-conflict")
	b.click("button", "Keep my version")
	b.click("button:enabled", "Save")
	expect("edited")
}

func addSecondCanary(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1"}`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2", "Tags": ["canary"]}`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 10}]}`)
	b.visit(t, a.URL("/ui/#/services/web"))
	b.click("button", "Change weights")
	b.click("button", "Add canary")
	b.until(`all('.rule').length === 2`)
	b.fill("[name=Percent]", "25")
	b.until(`one('.result', 'tag canary: 25%') && one('.rule .warning', 'rule 1 selects the same')`)
	b.review("second-canary")
	b.click("button", "Save")
	b.until(`one('.traffic', 'policy: tag canary: 25%.')`)
}

func keepDraftWithoutToken(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	a.Put(t, "/v1/kv/limit", "1")
	id, secret := integration.UUID(50), integration.UUID(51)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "global-management"}]}`, id, secret))
	b.visit(t, a.URL("/ui/#/access"))
	b.logIn(secret)
	b.open("#/keys/limit")
	b.click(".detail button", "Edit")
	b.fill("textarea", "precious")
	const hasDraft = `one('textarea').value === 'precious'`

	remove(t, a, "/v1/acl/token/"+id)
	b.until(`one('.notice', 'was deleted') && one('.detail .problem', 'token not found') && ` + hasDraft)
	b.review("deleted-token")
	b.click(".notice a", "Log in")
	b.logIn(integration.ManagementToken)
	b.until(hasDraft)

	b.open("#/access")
	b.click("button", "Log out")
	b.until(`one('dialog', 'discard your changes')`)
	b.review("log-out")
	b.click("dialog button", "Cancel")
	b.open("#/keys/limit")
	b.until(hasDraft)
	b.click("button", "Save")
	integration.AwaitResponse(t, a, "GET /v1/kv/limit?raw", 200, "precious")
	b.until(`!one('textarea') && !sessionStorage.getItem('muster-drafts')`)

	// The edit of a token survives the deletion of that token.
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q}`, integration.UUID(52)))
	b.open("#/access/tokens/" + integration.UUID(52) + "?edit")
	b.until(`one('.rows [aria-current]')`)
	b.fill(".editor input", "precious")
	remove(t, a, "/v1/acl/token/"+integration.UUID(52))
	b.until(`one('.detail .problem') && one('.editor input').value === 'precious'`)
}
