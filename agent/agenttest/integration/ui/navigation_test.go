package ui_test

// These tests check that a link or a search leads to what the user has asked for.

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

func createKeyInCurrentFolder(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	a.Put(t, "/v1/kv/first/", "")
	a.Put(t, "/v1/kv/second/", "")
	b.visit(t, a.URL("/ui/#/keys"))
	newKey := func(folder, want string) {
		b.t.Helper()
		b.click(".rows a", folder)
		b.until(fmt.Sprintf(`one('h1', %q)`, folder))
		b.click(".list a", "New key")
		b.until(fmt.Sprintf(`one('.editor input').value === %q`, want))
	}
	newKey("first/", "first/")
	b.fill(".editor input", "first/draft")
	newKey("second/", "second/")
	b.until(`one('.rows a', 'first/').textContent.includes('unsaved')`)
	b.review("new-key")
	newKey("first/", "first/draft")
	b.open("#/keys/second/?new=key")
	b.until(`one('.editor input').value === 'second/'`)
}

// expectInView waits until an element is within the visible part of its list or pane.
func (b *browser) expectInView(selector, text string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`((e) => {
		const [own, pane] = [e, e.closest('.rows, .detail')].map((x) => x.getBoundingClientRect());
		return own.top >= pane.top - 1 && own.bottom <= pane.bottom + 1;
	})(one(%q, %q))`, selector, text))
}

func scrollToResult(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for i := range 150 {
		a.Put(t, fmt.Sprintf("/v1/kv/app/key-%03d", i), "")
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "app-%03d"}}`, i))
	}
	b.visit(t, a.URL("/ui/#/keys/app/key-140"))
	b.expectInView(".rows [aria-current]", "key-140")
	b.review("linked-key")
	b.fill(".search", "key-0")
	b.expectInView(".rows a", "app/key-000")
	b.click(".rows a", "app/key-020")
	b.until(`one('h1', 'key-020')`)
	b.open("#/keys/app/key-099?filter=key-0")
	b.expectInView(".rows [aria-current]", "app/key-099")
	b.eval(`one('.rows').scrollTop = 0`)
	b.eval(`one('.search').focus()`)
	b.press("Escape")
	b.until(`one('.search').value === ''`)
	b.expectInView(".rows [aria-current]", "key-099")

	b.open("#/services/app-120")
	b.expectInView(".rows [aria-current]", "app-120")

	// An update of the list must not take the user back to the selected row.
	b.eval(`one('.rows').scrollTop = 0`)
	a.Put(t, "/v1/catalog/register", `{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "aaa"}}`)
	b.expectInView(".rows a", "aaa")
}

func scrollToInstance(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for i := range 80 {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "web", "ID": "web-%02d"}}`, i))
	}
	b.visit(t, a.URL("/ui/#/services/web?instance=n/web-70"))
	b.expectInView(".instance[aria-expanded=true]", "web-70")
	b.open("#/services/web?instance=n/web-20")
	b.expectInView(".instance[aria-expanded=true]", "web-20")
}
