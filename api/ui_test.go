package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestWhereTheWebPageIs(t *testing.T) {
	m := newMocks()
	h := m.handler(t)
	const page = "<!doctype html>"
	for _, c := range []struct {
		at, request string
		status      int
		location    string
		body        string
	}{
		{"", "GET /", 200, "", "The Web UI is disabled; enable it with -ui or ui_config.enabled = true."},
		{"", "GET /ui", 404, "", "The Web UI is disabled"},
		{"", "GET /ui/", 404, "", "The Web UI is disabled"},
		{"", "GET /ui/dc1/services", 404, "", "The Web UI is disabled"},
		{"", "GET /uid", 404, "", "ensure the path starts with '/v1/'"},
		{"/ui/", "GET /", 301, "/ui/", ""},
		{"/ui/", "GET /ui", 301, "/ui/", ""},
		{"/ui/", "GET /ui/", 200, "", page},
		{"/ui/", "PUT /ui/", 404, "", "ensure the path starts with '/v1/'"},
		{"/ui/", "GET /elsewhere", 404, "", "ensure the path starts with '/v1/'"},
		{"/a/b/", "GET /", 301, "/a/b/", ""},
		{"/a/b/", "GET /a/b/", 200, "", page},
		{"/", "GET /", 200, "", page},
		{"/", "GET /debug/pprof/cmdline", 404, "", "ensure the path starts with '/v1/'"},
		{"/", "GET /v1/nothing", 404, "", "not a recognized HTTP API endpoint"},
		{"/v1/", "GET /v1/kv/?keys", 200, "", "[]"},
	} {
		h.SetUIPath(c.at)
		w := do(t, h, c.request, "")
		if w.Code != c.status || w.Header().Get("Location") != c.location || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("page at %q, %s: got %d %v %.200s", c.at, c.request, w.Code, w.Header(), w.Body)
		}
	}
	m.config.BlockEndpoints, m.config.UIPath = []string{"/ui"}, "/ui/"
	if w := do(t, m.handler(t), "GET /ui/", ""); w.Code != http.StatusForbidden {
		t.Errorf("a page that is blocked: got %d", w.Code)
	}
}
