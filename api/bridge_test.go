package api

import (
	"strings"
	"testing"
)

func TestBridgeRequests(t *testing.T) {
	g := newGuarded(t)
	for _, test := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"PUT /v1/bridge/A", `{"Format":"grpc"}`, 400, `name "A"`},
		{"PUT /v1/bridge/a", `{"Format":"spring"}`, 400, `format "spring"`},
		{"PUT /v1/bridge/a", `{"Format":"dubbo"}`, 400, `path ""`},
		{"PUT /v1/bridge/a", `{"Format":"dubbo","Path":"dubbo"}`, 400, `path "dubbo"`},
		{"PUT /v1/bridge/a", `{"Format":"grpc","Path":"` + strings.Repeat("a", 1025) + `"}`, 400, "1025 bytes"},
		{"PUT /v1/bridge/a", `{"Format":"grpc"}`, 400, "needs its own token"},
		{"PUT /v1/bridge/a", `{"Format":"grpc","Token":"wrong"}`, 400, "does not exist"},
		{"PUT /v1/bridge/a", `{"Format":"kubernetes","Host":"http://k","ServiceAccountJWT":"a"}`, 400, "HTTPS URL"},
		{"PUT /v1/bridge/a", `{"Format":"kubernetes","Host":"https://k","ServiceAccountJWT":"a"}`, 400, "lacks service:write"},
		{"GET /v1/bridges", "", 200, "[]"},
		{"PUT /v1/bridge/a", `{"Format":"kubernetes","Host":"https://k","ServiceAccountJWT":"` + root + `\n","Token":"` + root + `"}`, 200, "true"},
		{"GET /v1/bridge/a", "", 200, `"Host":"https://k"`},
		{"PUT /v1/bridge/a", `{"Format":"dubbo","Path":"/dubbo/","Token":"` + root + `"}`, 200, "true"},
		{"GET /v1/bridge/a", "", 200, `"Node":"bridge-a","Instances":0,"Frozen":"","Skipped":[]`},
		{"GET /v1/bridge/", "", 400, "Missing"},
		{"DELETE /v1/bridge/a", "", 200, "true"},
		{"DELETE /v1/bridge/a", "", 200, "false"},
		{"GET /v1/bridge/a", "", 404, "does not exist"},
	} {
		w := g.ask(root, test.request, test.body)
		if got := w.Body.String(); w.Code != test.status || !strings.Contains(got, test.want) || strings.Contains(got, root) {
			t.Errorf("%s %.80s: got %d %s, want %d %s", test.request, test.body, w.Code, got, test.status, test.want)
		}
	}
}
