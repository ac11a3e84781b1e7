package api

import (
	"net/http"
	"strings"
	"testing"
)

// Python and .NET send "True" and "False".
func TestSpellingsOfBooleans(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/catalog/register", `{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "shop"}, "Check": {"Name": "down"}}`)
	for text, enabled := range map[string]bool{"": true, "1": true, "true": true, "True": true, "TRUE": true, "0": false, "false": false, "False": false} {
		if got := g.ok("GET /v1/health/service/shop?passing="+text, ""); (got == "[]") != enabled {
			t.Errorf("passing=%s: got %s", text, got)
		}
	}
	if w := g.ask(root, "GET /v1/health/service/shop?passing=maybe", ""); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "passing") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestWordsThatTurnARecursiveDeletionOff(t *testing.T) {
	for word, recursive := range map[string]bool{"no": false, "N": false, "Off": false, "false": false, "": true, "yes": true} {
		g := newGuarded(t)
		g.ok("PUT /v1/kv/jobs/10", "x")
		g.ok("DELETE /v1/kv/jobs/1?recurse="+word, "")
		if w := g.ask(root, "GET /v1/kv/jobs/10", ""); (w.Code == http.StatusNotFound) != recursive {
			t.Errorf("recurse=%s: a read of the other key got status %d", word, w.Code)
		}
	}
}
