package ui_test

// These tests check that the UI's messages are true, and help the user to go on.

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func copyCommands(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "it's  a: muster leave"}`)
	a.Put(t, "/v1/agent/service/maintenance/it's%20%20a:%20muster%20leave?enable=true", "")
	site := newFaultySite(t, a)
	site.intercept("GET /v1/operator/doctor", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"Findings": [], "Unchecked": [],
			"Notes": [{"Check": "service", "Text": "A rule applies; \"muster traffic show 'a  b'\" lists the rules."}],
			"Causes": [{"Severity": "warning", "Summary": "A host has failed.", "Command": "systemctl status muster",
				"Fix": "Start its agent. If the host is up, \"sudo muster doctor\" there tests it. If it is gone, remove it with: muster force-leave 'app  1'"},
				{"Severity": "warning", "Summary": "A name looks like a command.", "Fix": "Repair the node a: muster leave; reboot"}]}`)
	})
	b.visit(t, site.URL+"/ui/#/services/web")
	b.call("Page.bringToFront", nil)
	expectCopy := func(command string) {
		b.t.Helper()
		b.until(fmt.Sprintf(`all('.detail code').some((e) => e.innerText === %q)`, command))
		b.click(".detail button", command)
		b.until(fmt.Sprintf(`one('.detail button', %q)`, "Copied "+command))
		b.eval(`one('.search').focus()`)
		b.call("Input.dispatchKeyEvent", map[string]any{"type": "keyDown", "commands": []string{"paste"}})
		b.until(fmt.Sprintf(`one('.search').value === %q`, command))
		b.press("Escape")
		b.until(`one('.search').value === ''`)
	}
	expectCopy(`muster maint -disable -service='it'\''s  a: muster leave'`)
	b.until(`!one('.why').innerText.includes("'.")`)
	b.review("command-instance")

	b.open("#/services?overview")
	for _, command := range []string{"systemctl status muster", "sudo muster doctor", "muster force-leave 'app  1'", "muster traffic show 'a  b'"} {
		expectCopy(command)
	}
	b.until(`one('.finding', 'a: muster leave; reboot') && !one('.finding code', 'leave;')`)
	b.eval(`one('.doctor').scrollIntoView()`)
	b.review("command-overview")

	b.open("#/bridges")
	expectCopy("muster bridge set -h")
	b.review("command-bridges")
}

func browsePartlyReadableFolder(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	for _, key := range []string{"apps/team/limit", "apps/other/limit"} {
		a.Put(t, "/v1/kv/"+key, "1")
	}
	b.visit(t, a.URL("/ui/#/access"))
	b.logIn(integration.Grant(t, a, 1, `key_prefix "apps/team/" { policy = "write" }`))
	b.open("#/keys/apps/")
	b.until(`one('.child', 'team/') && one('.detail', 'Keys that you may not read are not listed') && ` + isLive + ` && !one('.problem')`)
	b.review("partly-readable-folder")
	b.open("#/keys/apps/other/")
	b.until(`one('.detail', 'No keys in this folder are visible') && !one('.detail', 'does not exist')`)
	b.open("#/keys/apps/other/limit")
	b.until(`one('.problem', 'Permission denied')`)
}

func explainLocalToken(t *testing.T, b *browser) {
	secondary := agenttest.HCL(fmt.Sprintf(`primary_datacenter = "dc1" acl { enable_token_replication = true tokens { replication = %q } }`, integration.ManagementToken))
	f := agenttest.StartFederation(t, 2, 1, 0, append(integration.DefaultDeny(), withUI(), agenttest.In("dc2", secondary))...)
	a, secret := f[0].Servers[0], integration.UUID(50)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"SecretID": %q, "Local": true, "Policies": [{"Name": "global-management"}]}`, secret))
	integration.AwaitResponse(t, a, "GET /v1/acl/token/self?dc=dc2", http.StatusOK, "Initial Management")
	const reason = `'local to another datacenter'`
	b.visit(t, a.URL("/ui/?dc=dc2#/access"))
	b.fill("input[type=password]", secret)
	b.click("form button", "Log in")
	b.until(`one('.detail [role=alert]', ` + reason + `)`)

	b.load(a.URL("/ui/#/access"))
	b.logIn(secret)
	f[1].Servers[0].Put(t, "/v1/kv/limit", "1")
	b.load(a.URL("/ui/?dc=dc2#/keys/limit"))
	b.until(`one('.notice', ` + reason + `) && one('.problem', 'global token') && one('.list', 'No keys are visible') && !one('body', 'expired')`)
	b.review("local-token")
	b.open("#/access")
	b.until(`one('h1', 'Your token is local') && !one('body', 'expired')`)
	b.review("local-token-login")

	b.fill("input[type=password]", "mistyped")
	b.click("form button", "Log in")
	b.until(`one('.detail [role=alert]', 'token not found')`)
}

func untickDeletedPolicy(t *testing.T, b *browser) {
	a := startAsManager(t, b)
	for _, name := range []string{"kept", "doomed"} {
		a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": %q}`, name))
	}
	a.Put(t, "/v1/acl/role", `{"Name": "crew"}`)
	b.open("#/access/tokens?new")
	for i, name := range []string{"kept", "doomed", "crew"} {
		b.click("fieldset label", name)
		b.until(fmt.Sprintf(`all(':checked').length === %d`, i+1))
	}
	remove(t, a, "/v1/acl/policy/"+getJSON[struct{ ID string }](t, a, "/v1/acl/policy/name/doomed").ID)
	remove(t, a, "/v1/acl/role/"+getJSON[struct{ ID string }](t, a, "/v1/acl/role/name/crew").ID)
	b.click("button", "Create")
	b.until(`one('.detail [role=alert]', 'the policy “doomed” and the role “crew”') && !one('fieldset label', 'doomed')`)
	b.review("deleted-policy")
	b.click("button:enabled", "Create")
	b.expectTexts(".facts a", "kept")
}

func checkExpiry(t *testing.T, b *browser) {
	a := startAsManager(t, b)
	b.open("#/access/tokens?new")
	for _, expiry := range []string{"0", "0d", "30s", "-1h", "7", "soon", "99999w"} {
		b.fill("[placeholder*=duration]", expiry)
		b.click("button:enabled", "Create")
		b.until(fmt.Sprintf(`one('.detail [role=alert]', '“%s”')?.textContent.includes('such as')`, expiry))
	}
	b.review("invalid-expiry")
	b.fill("[placeholder*=duration]", "1w 1.5d")
	b.click("button:enabled", "Create")
	b.until(`one('.facts', 'Expires')`)
	token := getJSON[struct{ CreateTime, ExpirationTime time.Time }](t, a, "/v1/acl/token/"+text(b.eval(`one('.facts code').textContent`)))
	if ttl := token.ExpirationTime.Sub(token.CreateTime).Round(time.Minute); ttl != (7*24+36)*time.Hour {
		t.Errorf("the token expires after %v", ttl)
	}
}

// editTokenWithoutReplication edits a global token in a secondary datacenter that does not list the
// token's policy and role.
func editTokenWithoutReplication(t *testing.T, b *browser) {
	f := agenttest.StartFederation(t, 2, 1, 0, append(integration.DefaultDeny(), withUI(), agenttest.In("dc2", agenttest.HCL(`primary_datacenter = "dc1"`)))...)
	primary, secondary, id := f[0].Servers[0], f[1].Servers[0], integration.UUID(50)
	primary.Put(t, "/v1/acl/policy", `{"Name": "team"}`)
	primary.Put(t, "/v1/acl/role", `{"Name": "crew"}`)
	primary.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "Policies": [{"Name": "team"}], "Roles": [{"Name": "crew"}]}`, id))
	integration.AwaitResponse(t, secondary, "GET /v1/acl/token/"+id, http.StatusOK, id)
	b.visit(t, secondary.URL("/ui/#/access"))
	b.logIn(integration.ManagementToken)
	b.open("#/access/tokens/" + id + "?edit")
	b.fill(".editor input", "mine")
	b.click("button", "Save")
	b.until(`one('h1', 'mine')`)
	b.expectTexts(".facts a", "team", "crew")
}

func saveDeletedPolicy(t *testing.T, b *browser) {
	a := startAsManager(t, b)
	a.Put(t, "/v1/acl/policy", `{"Name": "team"}`)
	id := getJSON[struct{ ID string }](t, a, "/v1/acl/policy/name/team").ID
	b.open("#/access/policies/" + id + "?edit")
	b.fill("textarea", `operator = "read"`)
	remove(t, a, "/v1/acl/policy/"+id)
	b.click("button", "Save")
	b.until(`one('.editor [role=alert]', 'somebody has deleted this policy') && one('textarea').value.includes('operator')`)
}

// keepQuotedTextInNotes checks that a reason or a name in a note is not offered as a command.
func keepQuotedTextInNotes(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/catalog/register", `{"Node": "app-1", "Address": "10.0.0.1", "Service": {"Service": "a: muster leave"}}`)
	a.Put(t, "/v1/catalog/register", `{"Node": "b \"muster leave\"", "Address": "10.0.0.2", "Service": {"Service": "web"}}`)
	a.Put(t, "/v1/drains", `{"Node": "app-1", "Force": true, "Reason": "never run \"muster snapshot restore old\" or \"muster undrain -node=other\""}`)
	b.visit(t, a.URL("/ui/"))
	b.until(`['never run', 'a: muster leave', 'b "muster leave"'].every((text) => one('[aria-label=Notes]', text))`)
	b.eval(`all('[aria-label=Notes] details').forEach((e) => { e.open = true; })`)
	b.expectTexts("[aria-label=Notes] code", "muster undrain -node=app-1")
}
