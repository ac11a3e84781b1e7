package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
)

// usePageWithTokens exercises the views under default-deny ACLs: anonymously, with a restricted
// token and with a management token.
func usePageWithTokens(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), agenttest.HCL(`ui_config { enabled = true }`))...)
	for _, name := range []string{"web", "db"} {
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q}`, name))
	}
	for _, key := range []string{"app/own", "app/others", "secret"} {
		a.Put(t, "/v1/kv/"+key, "the value of "+key)
	}
	a.Put(t, "/v1/session/create", `{"Name": "nightly import"}`)
	some := integration.Grant(t, a, 1, `service "web" { policy = "read" } node_prefix "" { policy = "read" } key_prefix "app/" { policy = "read" } key "app/own" { policy = "write" }`)
	logIn := func(secret string) {
		b.resize(390) // the login form must be reachable in the single-pane layout
		defer b.resize(1200)
		b.open("#/access")
		b.until(`one('input[type=password]')`)
		// Fill in the field and submit the form without any event in between, as a password manager
		// may.
		b.call("Runtime.evaluate", evaluate(fmt.Sprintf(`Object.assign(one('input[type=password]'), {value: %q}).form.requestSubmit()`, secret)))
		b.until(`one('h1', 'Logged in')`)
	}

	visit := func(texts map[string]string) {
		for view, text := range texts {
			b.open("#/" + view)
			b.until(fmt.Sprintf(`one('main', %q)`, text))
		}
	}

	b.run(t, "an anonymous user is asked to log in", func(*testing.T) {
		b.call("Page.navigate", map[string]any{"url": a.URL("/ui/")})
		b.until(`one('.notice', 'not logged in')`)
		visit(map[string]string{"services": "No services are visible", "nodes": "No nodes are visible", "keys": "No keys are visible", "keys/secret": "key:read",
			"sessions": "No sessions are visible", "servers": "operator:read", "bridges": "operator:read", "queries": "No prepared queries are visible", "access": "acl:read"})
		b.open("#/keys")
		b.click(".notice a", "Log in")
		b.until(`one('h1', 'You are not logged in')`)
	})
	b.run(t, "logging in returns to the requested page", func(*testing.T) {
		const requested = "#/services/web?filter=we"
		for _, next := range []string{"#/nodes/" + a.Name, requested} {
			b.open(next)
			b.until(`one('.head', 'not visible, because you are not logged in') && !one('main', 'No instances') && !one('main', 'not found')`)
		}
		b.until(`one('.head', 'This service')`)
		b.click(".head a", "Log in")
		b.fill("input[type=password]", some)
		b.click("form button", "Log in")
		b.until(fmt.Sprintf(`location.hash === %q && one('.instance', 'web') && one('.search').value === 'we'`, requested))
		b.until(`one('.why', "Not returned by this agent's DNS") && one('.why', 'The DNS token')`)
		b.open("#/services/db")
		b.until(`one('.head', 'or your token may not read it')`)
		b.open("#/access")
		b.click("button", "Log out")
		b.until(`one('h1', 'You are not logged in')`)
	})
	b.run(t, "a node token logs in, and has a page", func(t *testing.T) {
		join := integration.UUID(9)
		a.Put(t, "/v1/acl/policy", `{"Name": "join", "Rules": "node_prefix \"\" { policy = \"write\" } service_prefix \"\" { policy = \"read\" }"}`)
		a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %[1]q, "Policies": [{"Name": "join"}]}`, join))
		logOut := func() {
			b.open("#/access")
			b.click("button", "Log out")
			b.until(`one('h1', 'You are not logged in')`)
		}
		logIn(string(acl.NodeToken(acl.Secret(join), "web-1")))
		visit(map[string]string{"access": "Node token of web-1", "services": "db"})
		logOut()
		logIn(integration.ManagementToken)
		b.open("#/access/tokens/" + join + "/web-1")
		b.until(`one('h1', 'Node token of web-1') && one('.head a', 'join token') && !one('.head button', 'Delete')`)
		logOut()
		integration.AwaitResponse(t, a, "DELETE /v1/acl/token/"+join, 200, "true")
	})
	b.run(t, "an invalid token is rejected", func(*testing.T) {
		b.open("#/access")
		b.fill("input[type=password]", "mistyped")
		b.click("form button", "Log in")
		b.until(`one('[role=alert]', 'token not found')`)
	})
	b.run(t, "a restricted token sees filtered data", func(*testing.T) {
		logIn(some)
		visit(map[string]string{"nodes": "1 node.", "sessions": "No sessions are visible", "servers": "operator:read", "access": "acl:read", "keys/secret": "key:read"})
		b.open("#/services/web")
		b.until(`one('.rows a', 'web') && !one('.rows a', 'db') && !one('.notice')`)
		b.until(`one('.why', 'no rule allows it') || one('.why', 'policy-1')`)
		b.until(`!one('button', 'Deregister')`)
		a.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q, "Force": true}`, a.Name))
		for _, view := range []string{"nodes/" + a.Name, "nodes?drains"} {
			b.open("#/" + view)
			b.until(`one('.detail', 'by 127.0.0.1') && one('.detail', 'Write access denied') && !one('button', 'End drain')`)
		}
		b.open("#/keys/app/others")
		b.until(`one('button', 'Edit').disabled && one('button', 'Delete').disabled && one('.detail', 'Write access denied')`)
		b.open("#/keys/app/own")
		b.until(`one('pre.value', 'app/own') && !one('button', 'Edit').disabled && !one('.rows a', 'secret')`)
	})
	b.run(t, "a management token manages ACLs", func(t *testing.T) {
		b.open("#/access")
		b.click("button", "Log out")
		b.until(`one('h1', 'You are not logged in')`)
		logIn(integration.ManagementToken)
		visit(map[string]string{"services": "db", "nodes/" + a.Name: "Serf Health Status", "keys/secret": "the value of secret", "sessions": "nightly import", "servers": "1 server", "access": "Initial Management Token"})
		b.open("#/nodes/" + a.Name)
		b.until(`one('.why', 'by “Initial Management Token” from 127.0.0.1') && one('button', 'End drain')`)
		b.open("#/access/policies?new")
		b.fill("form input", markup)
		b.click("button", "Create")
		b.until(`one('[role=alert]', 'Name')`) // the agent rejects the name
		b.fill("form input", "web-team")
		b.fill("label:nth-of-type(2) input", markup)
		b.fill("textarea", `key_prefix "web/" { policy = "read" }`)
		b.click("button", "Create")
		b.until(`one('h1', 'web-team') && one('.value', 'key_prefix') && one('.head', '<img') && one('.rows a', '<img')`)
		id := b.eval(`one('.facts code').textContent`).(string)
		b.click(".detail a", "Edit")
		b.fill("textarea", `key_prefix "web/" { policy = "write" }`)
		a.Put(t, "/v1/acl/policy/"+id, `{"Name": "web-team", "Description": "theirs"}`)
		b.click("button", "Save")
		b.until(`one('[role=alert]', 'this policy was modified') && one('button', 'Save').disabled`)
		b.click("button", "Keep my version")
		b.click("button:enabled", "Save")
		b.until(`one('pre.value', 'write')`)
		b.open("#/access/tokens?new")
		b.fill("form input", markup)
		b.click("fieldset label", "web-team")
		b.click("button", "Create")
		b.until(`one('h1', '<img') && one('.facts a', 'web-team')`)
		accessor := b.eval(`one('.facts code').textContent`).(string)
		b.open("#/access")
		b.until(`one('h2', 'Check permissions')`)
		b.fill("label:nth-of-type(2) input", "web/x")
		b.fill("label:nth-of-type(4) input", accessor)
		b.click("button", "Explain")
		b.until(`one('main [role=status]', 'Allowed') && one('pre.value', 'web/')`)
		if n := b.eval(`document.querySelectorAll('img').length`); n != 0.0 {
			t.Errorf("%v elements were created from user input", n)
		}
	})
}
