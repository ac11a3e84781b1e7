package ui_test

// These tests check that a save never undoes a change that somebody else has made.

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func keepConflictWithDraft(t *testing.T, b *browser) {
	const (
		kept    = `key_prefix "app/" { policy = "read" }`
		revoked = `key_prefix "secret/" { policy = "read" }`
		added   = `service "web" { policy = "read" }`
	)
	policy := func(rules string) string { return fmt.Sprintf(`{"Name": "team", "Rules": %q}`, rules) }
	a := startAsManager(t, b)
	a.Put(t, "/v1/acl/policy", policy(kept+"\n"+revoked))
	id := getJSON[struct{ ID string }](t, a, "/v1/acl/policy/name/team").ID
	expect := func(want string) {
		t.Helper()
		if got := getJSON[struct{ Rules string }](t, a, "/v1/acl/policy/"+id).Rules; got != want {
			t.Errorf("the rules are %q, want %q", got, want)
		}
	}
	b.open("#/access/policies/" + id + "?edit")
	b.fill("textarea", kept+"\n"+revoked+"\n"+added)
	a.Put(t, "/v1/acl/policy/"+id, policy(kept))
	b.click("button", "Save")
	b.until(`one('.conflict .then', 'secret/')`)
	b.expectInView(".editor button", "Cancel")

	b.click(".rows a", "team")
	b.click(".detail a", "Edit")
	b.until(`one('.conflict .then', 'secret/') && one('button', 'Save').disabled && one('textarea').value.includes('web')`)
	b.review("policy-conflict")
	expect(kept)
	b.fill("textarea", kept+"\n"+added)
	b.click("button", "Keep my version")
	b.click("button:enabled", "Save")
	b.until(`one('[aria-label=Rules]', 'web')`)
	expect(kept + "\n" + added)
}

func keepIdentityRevoked(t *testing.T, b *browser) {
	const (
		db  = `{"ServiceName": "db"}`
		web = `{"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}`
	)
	a := startAsManager(t, b)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q}`, integration.UUID(50)))
	a.Put(t, "/v1/acl/role", `{"Name": "crew"}`)
	role := getJSON[struct{ ID string }](t, a, "/v1/acl/role/name/crew").ID
	for _, c := range []struct{ view, path, fields string }{
		{"tokens/" + integration.UUID(50), "/v1/acl/token/" + integration.UUID(50), `"Description": "job"`},
		{"roles/" + role, "/v1/acl/role/" + role, `"Name": "crew"`},
	} {
		a.Put(t, c.path, `{`+c.fields+`, "ServiceIdentities": [`+db+`, `+web+`]}`)
		b.open("#/access/" + c.view + "?edit")
		b.fill(".identities .inline:nth-of-type(2) [name=Datacenters]", "dc1")
		a.Put(t, c.path, `{`+c.fields+`, "ServiceIdentities": [`+db+`]}`)
		b.click("button", "Save")
		b.until(`one('.conflict .then', 'Service identity: web') && all('[name=ServiceName]').length === 1`)
		b.review("identity-conflict")
		b.click("button:enabled", "Save")
		b.until(`one('.facts', 'Service identities')`)
		if got := getJSON[struct {
			ServiceIdentities []struct{ ServiceName string }
		}](t, a, c.path); fmt.Sprint(got) != "{[{db}]}" {
			t.Errorf("%s: got %v", c.view, got)
		}
	}
}

// keepTemplateRestricted limits a templated policy to one datacenter while the role's form is open.
func keepTemplateRestricted(t *testing.T, b *browser) {
	const role = `{"Name": "crew", "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}, "Datacenters": [%s]}]}`
	a := startAsManager(t, b)
	a.Put(t, "/v1/acl/role", fmt.Sprintf(role, ""))
	id := getJSON[struct{ ID string }](t, a, "/v1/acl/role/name/crew").ID
	b.open("#/access/roles/" + id + "?edit")
	b.fill(".editor label:nth-of-type(2) input", "mine")
	a.Put(t, "/v1/acl/role/"+id, fmt.Sprintf(role, `"dc1"`))
	b.click("button", "Save")
	b.until(`one('.conflict', 'builtin/service web (dc1)')`)
	b.click("button:enabled", "Save")
	b.until(`one('.head', 'mine') && one('.facts', 'builtin/service web (dc1)')`)
}

// revokeDuringSave changes a token while the UI's write is on its way to the agent.
func revokeDuringSave(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	id := integration.UUID(50)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "ServiceIdentities": [{"ServiceName": "web"}]}`, id))
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/access")
	b.logIn(integration.ManagementToken)
	b.open("#/access/tokens/" + id + "?edit")
	b.fill(".editor input", "mine")
	held := site.hold(t, "PUT /v1/acl/token")
	b.click("button", "Save")
	held.await()
	a.Put(t, "/v1/acl/token/"+id, `{}`)
	held.release()
	b.until(`one('.conflict .then', 'Service identity: web')`)

	a.Put(t, "/v1/acl/token/"+id, `{}`) // a write that changes nothing is no conflict
	b.click("button:enabled", "Save")
	b.until(`one('h1', 'mine') && one('.facts') && !one('.facts', 'web')`)
}

func keepOtherDrain(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for _, node := range []string{"app-1", "app-2"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": "web"}}`, node))
	}
	drain := func(node, reason string) {
		a.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q, "Reason": %q, "Force": true}`, node, reason))
	}
	b.visit(t, a.URL("/ui/#/nodes/app-1"))
	b.pressDrain("Drain: app-1")
	b.fill("dialog input", "mine")
	drain("app-1", "new disk")
	b.click("dialog button", "Drain")
	b.until(`one('.detail [role=alert]', 'somebody else has drained app-1') && one('.why', 'new disk')`)
	b.review("drain-conflict")

	b.pressDrain("End drain: app-1")
	b.until(`one('dialog', 'new disk')`)
	drain("app-1", "new kernel")
	b.click("dialog button", "End drain")
	b.until(`one('.detail [role=alert]', 'somebody else has changed or ended') && one('.why', 'new kernel')`)

	b.open("#/nodes/app-2")
	b.pressDrain("Drain: app-2")
	b.click("dialog button", "Drain")
	b.until(`one('dialog', 'Force the drain')`)
	drain("app-2", "new rack")
	b.click("dialog button", "Force drain")
	b.until(`one('.detail [role=alert]', 'somebody else has drained app-2') && one('.why', 'new rack')`)
	if got := getJSON[[]struct{ Reason string }](t, a, "/v1/drains"); fmt.Sprint(got) != "[{new kernel} {new rack}]" {
		t.Errorf("the drains are %v", got)
	}
}

func recreateDeletedKey(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/lease?ttl=1h&flags=42", "old")
	b.visit(t, a.URL("/ui/#/keys/lease"))
	b.click(".detail button", "Edit")
	b.fill("textarea", "mine")
	b.until(`one('.editor', 'has a TTL')`)
	b.click("nav a", "Sessions")
	b.until(`one('h1', '0 locks')`)
	remove(t, a, "/v1/kv/lease")
	b.open("#/keys/lease")
	b.until(`one('.conflict', 'was deleted') && one('.editor', 'with the flags 42 and a TTL of')`)
	b.review("deleted-key")
	b.click("button", "Keep my version")
	b.click("button:enabled", "Save")
	b.until(`one('pre.value', 'mine') && one('.facts', 'Flags42')`)
	if b.eval(`fetch('/v1/kv/lease').then((r) => r.headers.get('X-Muster-Ttl') > 3000)`) != true {
		t.Error("the key has lost its TTL")
	}
}

func compareFlags(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/mode?flags=1", "same")
	b.visit(t, a.URL("/ui/#/keys/mode"))
	b.click(".detail button", "Edit")
	b.until(`one('textarea')`)
	a.Put(t, "/v1/kv/mode?flags=2", "same")
	b.until(`one('.conflict', 'flags changed from 1 to 2')`)
	b.click("button", "Cancel")

	b.until(`all('.step').length === 2`)
	b.eval(`all('.step')[1].click()`)
	b.until(`one('.instance-detail', 'The flags are 1 in this version, and 2 now') && !one('.instance-detail', 'Identical')`)
	b.review("other-flags")
	b.click("button", "Restore this value")
	b.until(`one('dialog', 'The flags change from 2 to 1')`)
	b.review("restore-flags")
	b.click("dialog button", "Restore")
	integration.AwaitResponse(t, a, "GET /v1/kv/mode", http.StatusOK, `"Flags": 1,`)
}
