package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// namesAsked returns a Handler whose mock dependencies record each name that they are asked to read
// or change.
func namesAsked(t *testing.T) (h *Handler, asked *[]string) {
	t.Helper()
	m := newMocks()
	asked = new([]string)
	note := func(name string) { *asked = append(*asked, name) }
	m.keys.key = func(_ context.Context, _ mvcc.ReadOptions, q *kv.Get) (*kv.Entry, mvcc.Meta, error) {
		note(q.Key)
		return nil, here, nil
	}
	m.keys.list = func(_ context.Context, _ mvcc.ReadOptions, q *kv.List) ([]*kv.Entry, mvcc.Meta, error) {
		note(q.Prefix)
		return nil, here, nil
	}
	m.keys.keys = func(_ context.Context, _ mvcc.ReadOptions, q *kv.Keys) ([]string, mvcc.Meta, error) {
		note(q.Prefix)
		return nil, here, nil
	}
	m.keys.apply = func(_ mvcc.WriteOptions, cmd any) (bool, error) {
		switch c := cmd.(type) {
		case *kv.Set:
			note(c.Key)
		case *kv.CAS:
			note(c.Key)
		case *kv.Delete:
			note(c.Key)
		case *kv.DeleteCAS:
			note(c.Key)
		case *kv.DeleteTree:
			note(c.Prefix)
		}
		return true, nil
	}
	m.catalog.nodeServices = func(_ context.Context, _ mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
		note(q.Node)
		return nil, here, nil
	}
	m.catalog.instances = func(_ context.Context, _ mvcc.ReadOptions, q *catalog.Instances) ([]*catalog.Instance, mvcc.Meta, error) {
		note(q.Service)
		return nil, here, nil
	}
	m.health.service = func(_ context.Context, _ mvcc.ReadOptions, q *health.ServiceQuery) ([]health.Entry, mvcc.Meta, error) {
		note(q.Service)
		return nil, here, nil
	}
	m.health.node = func(_ context.Context, _ mvcc.ReadOptions, q *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
		note(q.Node)
		return nil, here, nil
	}
	m.health.checks = func(_ context.Context, _ mvcc.ReadOptions, q *health.ServiceChecks) ([]*health.Check, mvcc.Meta, error) {
		note(q.Service)
		return nil, here, nil
	}
	m.local.removeService = func(id string) error { note(id); return nil }
	m.local.removeCheck = func(id string) error { note(id); return nil }
	m.local.updateTTL = func(id string, _ health.Status, _ string) error { note(id); return nil }
	m.local.maintenance = func(id string, _ bool, _ string) error { note(id); return nil }
	m.agent.forceLeave = func(node string, _, _ bool) error { note(node); return nil }
	why := &mockWhy{
		service: func(_ mvcc.ReadOptions, name string) (*apitype.ServiceReasons, mvcc.Meta, error) {
			note(name)
			return &apitype.ServiceReasons{}, here, nil
		},
		instance: func(_ mvcc.ReadOptions, id string) (*apitype.AgentReasons, mvcc.Meta, error) {
			note(id)
			return &apitype.AgentReasons{}, here, nil
		},
	}
	h = m.handler(t)
	h.Why = why
	return h, asked
}

// A name in a request path reaches the handler unchanged, whatever slashes, dots and escapes it
// contains. No such request is redirected.
func TestNamesInPathsAreLiteral(t *testing.T) {
	h, asked := namesAsked(t)
	for _, endpoint := range []struct{ request, query string }{
		{"GET /v1/kv/", ""}, {"GET /v1/kv/", "?recurse"}, {"GET /v1/kv/", "?keys"}, {"PUT /v1/kv/", ""}, {"PUT /v1/kv/", "?cas=1"},
		{"DELETE /v1/kv/", ""}, {"DELETE /v1/kv/", "?cas=1"}, {"DELETE /v1/kv/", "?recurse"},
		{"GET /v1/catalog/node/", ""}, {"GET /v1/catalog/node-services/", ""}, {"GET /v1/catalog/service/", ""}, {"GET /v1/catalog/why/", ""},
		{"GET /v1/health/node/", ""}, {"GET /v1/health/checks/", ""}, {"GET /v1/health/service/", "?passing"},
		{"GET /v1/agent/why/service/", ""}, {"PUT /v1/agent/force-leave/", ""},
		{"PUT /v1/agent/service/deregister/", ""}, {"PUT /v1/agent/service/maintenance/", "?enable=true"}, {"PUT /v1/agent/check/deregister/", ""},
		{"PUT /v1/agent/check/pass/", ""}, {"PUT /v1/agent/check/warn/", ""}, {"PUT /v1/agent/check/fail/", "?note=x"},
	} {
		for spelled, name := range map[string]string{
			"a": "a", "/a": "/a", "a/": "a/", "a//b": "a//b", "//": "//", ".": ".", "./": "./", "../": "../", "a/./b": "a/./b", "a/../b": "a/../b",
			"a/..": "a/..", "%2e%2E/a": "../a", "a%2Fb": "a/b", "%2Fa": "/a", "a%252Fb": "a%2Fb", "a+b": "a+b", "a%20b": "a b", "a%2Bb": "a+b",
			"http://x/api": "http://x/api", "a%3Fb%23c": "a?b#c", "a;b=c": "a;b=c", "caf%C3%A9": "café", "v1//kv/": "v1//kv/", "*": "*",
		} {
			*asked = nil
			request := endpoint.request + spelled + endpoint.query
			w := do(t, h, request, "")
			if w.Code >= 300 && w.Code != http.StatusNotFound || w.Header().Get("Location") != "" {
				t.Errorf("%s: got %d %s, to %q", request, w.Code, w.Body, w.Header().Get("Location"))
			}
			want := []string{name}
			if endpoint.request == "GET /v1/kv/" && name[0] == '/' {
				want = append(want, name[1:]) // the literal key does not exist
			}
			if !slices.Equal(*asked, want) {
				t.Errorf("%s: asked for %q, want %q", request, *asked, want)
			}
		}
	}
}

// Repeated slashes around "v1" reach the same endpoints, as they occur if an agent's address ends
// in a slash or in /v1/. Other unknown paths are rejected. Only reads are ever redirected.
func TestPathsOfEndpoints(t *testing.T) {
	h, asked := namesAsked(t)
	for request, want := range map[string]string{
		"PUT //v1/kv/a":                      "200 [a]",
		"PUT /v1//kv/a":                      "200 [a]",
		"DELETE ///v1///kv//a?recurse":       "200 [/a]",
		"GET /v1/kv?recurse":                 "307 to /v1/kv/?recurse",
		"GET //v1//kv":                       "307 to /v1/kv/",
		"HEAD /v1/catalog/service":           "307 to /v1/catalog/service/",
		"DELETE /v1/kv?recurse":              "404",
		"PUT /v1/kv":                         "404",
		"PUT /v1/agent/service/deregister":   "405",
		"PUT /v1/./kv/a":                     "404",
		"PUT /v1/catalog/../kv/a":            "404",
		"PUT /x/../v1/kv/a":                  "404",
		"PUT /v1/%6Bv/a":                     "404",
		"PUT /v1%2Fkv/a":                     "404",
		"PUT /v1/agent//service/register":    "404",
		"PUT /v1/agent/service//register":    "405",
		"PUT /v1/agent/service/../leave":     "405",
		"PUT //evil.example/v1":              "404",
		"GET //evil.example/..":              "404",
		"DELETE /v1/kv/../agent/x?recurse":   "200 [../agent/x]",
		"PUT /v1/agent/service/deregister//": "200 [/]",
	} {
		*asked = nil
		w := do(t, h, request, "{}")
		got := fmt.Sprint(w.Code)
		if len(*asked) > 0 {
			got += fmt.Sprint(" ", *asked)
		}
		if to := w.Header().Get("Location"); to != "" {
			got += " to " + to
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
}

// An endpoint that the configuration blocks cannot be reached, however its path is spelled.
func TestBlockedEndpoints(t *testing.T) {
	m := newMocks()
	m.config.BlockEndpoints = []string{"/v1/agent/service", "/v1/kv/secret/", "/v1/catalog/nodes"}
	reached := ""
	m.keys.apply = func(_ mvcc.WriteOptions, cmd any) (bool, error) {
		reached = cmd.(*kv.Set).Key
		return true, nil
	}
	m.local.removeService = func(id string) error { reached = id; return nil }
	h := m.handler(t)
	for request, blocked := range map[string]bool{
		"GET /v1/agent/services":                    true,
		"GET //v1/agent/services":                   true,
		"GET /v1//agent/services":                   true,
		"GET /v1/%61gent/services":                  true,
		"PUT //v1//agent/service/deregister/x":      true,
		"PUT /v1/agent/service/deregister/../../x":  true,
		"GET /v1/catalog/nodes?x":                   true,
		"PUT /v1/kv/secret/a":                       true,
		"PUT /v1/kv/%73ecret%2Fa":                   true,
		"PUT ///v1/kv/secret/../a":                  true,
		"PUT /v1/kv/secret":                         false,
		"PUT /v1/kv//secret/a":                      false, // another key
		"PUT /v1/kv/./secret/a":                     false,
		"GET /v1/agent/checks":                      false,
		"GET /v1/kv/v1/agent/services":              false,
		"GET /v1/agent/health/service/name/service": false,
	} {
		reached = ""
		w := do(t, h, request, "")
		if got := w.Code == http.StatusForbidden && w.Body.String() == textBlocked; got != blocked || blocked && reached != "" {
			t.Errorf("%s: got %d %s, and %q was reached; want blocked %t", request, w.Code, w.Body, reached, blocked)
		}
	}
}

// The error for a name with an unprintable character identifies that character.
func TestUnprintableCharactersAreNamed(t *testing.T) {
	h := newMocks().handler(t)
	for request, want := range map[string]string{
		"PUT /v1/kv/app/na%C2%A0me":                   `Character 7 of "app/na\u00a0me" is U+00A0, which is not printable`,
		"DELETE /v1/kv/%E2%80%8B?recurse":             `Character 1 of "\u200b" is U+200B, which is not printable`,
		"GET /v1/kv/a%0D%0A?raw":                      `Character 2 of "a\r\n" is U+000D, which is not printable`,
		"GET /v1/kv/%C3%A9%C3%A9%09":                  `Character 3 of "éé\t" is U+0009, which is not printable`,
		"PUT /v1/agent/service/deregister/x%EF%BB%BF": `Character 2 of "x\ufeff" is U+FEFF, which is not printable`,
		"GET /v1/catalog/node/a%00b":                  `Character 2 of "a\x00b" is U+0000, which is not printable`,
		"GET /v1%C2%A0/kv/a":                          `Character 4 of "/v1\u00a0/kv/a" is U+00A0, which is not printable`,
	} {
		if w := do(t, h, request, ""); w.Code != http.StatusBadRequest || w.Body.String() != want {
			t.Errorf("%s: got %d %s, want %s", request, w.Code, w.Body, want)
		}
	}
}

// Responses have the header X-Consul-Translate-Addresses exactly if address translation is
// configured.
func TestTranslatedAddressesAreTold(t *testing.T) {
	for _, on := range []bool{false, true} {
		m := newMocks()
		m.config.TranslateAddresses = on
		h := m.handler(t)
		want := strings.Repeat("true", map[bool]int{true: 1}[on])
		for _, request := range []string{"GET /v1/catalog/nodes", "GET /v1/health/service/web", "GET /v1/kv/none", "PUT /v1/kv/a", "GET /v1/agent/self"} {
			if got := do(t, h, request, "").Header().Get("X-Consul-Translate-Addresses"); got != want {
				t.Errorf("%s while it is %t: got %q", request, on, got)
			}
		}
	}
}
