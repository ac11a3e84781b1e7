package ui_test

// These tests check what a form does while the agent is slow to respond to its save.

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// expectLocked checks that the form says that it is saving, and that the user can neither type into
// a field nor cancel.
func (b *browser) expectLocked(field string) {
	b.t.Helper()
	b.until(`one('.detail [role=status]', 'Saving…') && one('form button', 'Cancel').disabled`)
	value := fmt.Sprintf(`one(%q).value`, field)
	before := b.eval(value)
	b.eval(fmt.Sprintf(`one(%q).focus()`, field))
	b.write("1")
	if after := b.eval(value); after != before {
		b.t.Errorf("%s has changed from %q to %q during the save", field, before, after)
	}
}

func lockFormsDuringSave(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	a.Put(t, "/v1/kv/limit", "1")
	a.Put(t, "/v1/agent/service/register", `{"Name": "web"}`)
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/access")
	b.logIn(integration.ManagementToken)
	for _, c := range []struct{ name, view, opener, field string }{
		{"key", "keys/limit", "Edit", "textarea"},
		{"new-key", "keys?new=key", "", ".editor input"},
		{"policy", "access/policies?new", "", ".editor input"},
		{"token", "access/tokens?new", "", ".editor input"},
		{"traffic", "services/web", "Change weights", "[name=MinHealthyPercent]"},
	} {
		b.open("#/" + c.view)
		if c.opener != "" {
			b.click(".detail button", c.opener)
		}
		b.fill(c.field, "25")
		held := site.hold(t, "PUT")
		b.click("form .primary", "")
		held.await()
		b.expectLocked(c.field)
		b.review("saving-" + c.name)
		held.release()
		b.until(`!one('.detail form') && !one('.outcome') && !one('.detail [role=alert]')`)
	}
}

func finishSaveInBackground(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "1")
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/keys/limit")
	saveAndLeave := func(field, text string) heldRequests {
		b.fill(field, text)
		held := site.hold(t, "PUT")
		b.click("form .primary", "")
		held.await()
		b.click("nav a", "Sessions")
		b.until(`one('h1', '0 locks')`)
		return held
	}
	b.click(".detail button", "Edit")
	held := saveAndLeave("textarea", "2")
	b.open("#/keys/limit")
	b.expectLocked("textarea")
	held.release()
	b.until(`one('pre.value', '2') && !one('textarea')`)

	b.open("#/keys?new=key")
	saveAndLeave(".editor input", "later").release()
	b.until(`one('.outcome', 'Saved the key “later”') && location.hash === '#/sessions'`)
	b.review("saved-in-background")
}

func admitUnansweredSave(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/limit", "1")
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/keys/limit")
	b.click(".detail button", "Edit")
	b.fill("textarea", "2")
	// Let the test decide when a request times out.
	b.eval(`(AbortSignal.timeout = () => { const c = new AbortController(); window.expire = () => c.abort(); return c.signal; }, true)`)
	timeOut := func(prefix string) heldRequests {
		held := site.hold(t, prefix)
		b.until(`(one('button:enabled', 'Save').focus(), true)`)
		b.press("Enter")
		b.until(`one('.detail [role=status]', 'Saving…')`)
		held.await()
		b.eval(`expire()`)
		return held
	}

	// A save first reads the key. If that read times out, the write is never sent.
	held := timeOut("GET /v1/kv/limit")
	b.until(`one('.detail [role=alert]', 'Nothing was changed') && document.activeElement === one('button', 'Save')`)
	held.release()
	integration.AwaitResponse(t, a, "GET /v1/kv/limit?raw", http.StatusOK, "1")

	timeOut("PUT")
	b.until(`one('.detail [role=alert]', 'may still take effect') && one('textarea').value === '2'`)
	b.click("button", "Cancel")
	b.until(`one('dialog', 'may still take effect')`)
	b.review("discard-unanswered")
	b.click("dialog button", "Discard")
	b.until(`!one('textarea') && one('.outcome-warning', 'the key “limit”')`)
	b.review("discarded-unanswered")
}
