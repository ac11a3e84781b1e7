package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// FuzzTarget sends arbitrary paths and query strings. The response must always be one that the API
// defines, never an unexpected internal error.
func FuzzTarget(f *testing.F) {
	for _, seed := range [][2]string{
		{"/v1/kv/a%2Fb", "raw"}, {"/v1/kv/%00", ""}, {"/v1/kv/%ff", "recurse"}, {"/v1/catalog/nodes", "filter=Meta.a==b&near=_agent"},
		{"/v1/health/service/web", "passing=x&tag=a&node-meta=a:b"}, {"/v1/agent/service/x", "hash=1&wait=1ns"}, {"//x/../y/", "%zz"},
		{"/v1/catalog/services", "stale&consistent"}, {"*", ";"}, {"", ""}, {"/v1/agent/health/service/name/é", "format=text"},
		{"/v1/operator/raft/peer", "id=a&address=b"}, {"/v1/operator/autopilot/configuration", "cas=-1"}, {"/v1/snapshot", "stale&dc=x"},
		{"/v1/operator/usage", "global&index=1"}, {"/v1/agent/force-leave/a/b", "prune"},
	} {
		f.Add(seed[0], seed[1])
	}
	m := newCatalogMocks()
	h := m.handler(f)
	h.Drain() // blocking queries must return at once
	f.Fuzz(func(t *testing.T, path, query string) {
		u := &url.URL{RawPath: path, RawQuery: query}
		plain, err := url.PathUnescape(path)
		if err != nil {
			plain = path
		}
		u.Path = plain
		for _, method := range []string{http.MethodGet, http.MethodDelete, http.MethodPut} {
			r := &http.Request{Method: method, URL: u, Header: http.Header{}, Body: http.NoBody}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			switch w.Code {
			case 307:
				if method != http.MethodGet || !strings.HasPrefix(w.Header().Get("Location"), "/v1/") {
					t.Errorf("%s %q?%q leads to %q", method, path, query, w.Header().Get("Location"))
				}
			case 200, 400, 401, 404, 405, 413, 501:
			case 500:
				if !knownFault(w.Body.String()) {
					t.Errorf("%s %q?%q: %s", method, path, query, w.Body)
				}
			default:
				t.Errorf("%s %q?%q: %d", method, path, query, w.Code)
			}
		}
	})
}

// knownFault reports whether text is the message for one of the invalid requests to which clients
// expect status 500.
func knownFault(text string) bool {
	for _, known := range []string{textFilterFailed, "strconv.ParseUint: ", "Cannot read the query string", textNoPath, "Must provide node",
		"invalid config entry kind", textConnectDisabled, "Missing service", "Selector ", textNoSegments} {
		if strings.HasPrefix(text, known) {
			return true
		}
	}
	return false
}

// FuzzToken sends arbitrary token headers. The extracted token must be empty, or be text from one
// of the headers without surrounding spaces.
func FuzzToken(f *testing.F) {
	for _, seed := range [][2]string{
		{"", "Bearer secret"}, {"", "bearer  secret  more"}, {"secret", "Bearer other"}, {"", "Basic c2VjcmV0"}, {"", "Bearer"}, {"", " Bearer\tsecret"}, {" ", "é ü"},
	} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, own, authorization string) {
		c := &call{h: &Handler{}, r: httptest.NewRequest(http.MethodGet, "/v1/kv/a", nil)}
		c.r.Header.Set("X-Consul-Token", own)
		c.r.Header.Set("Authorization", authorization)
		switch got := c.sentToken(); {
		case own != "" && got != own:
			t.Errorf("%q is read as %q", own, got)
		case own == "" && (strings.Contains(got, " ") || !strings.Contains(authorization, got)):
			t.Errorf("%q is read as %q", authorization, got)
		}
	})
}

// FuzzBody sends any body to every endpoint that reads JSON.
func FuzzBody(f *testing.F) {
	for _, seed := range []string{`{}`, ``, `[]`, `null`, `{"Name":"x","Check":{"TTL":1}}`, `{"Node":"n","Service":{"Proxy":{"a":[1,{}]},"Weights":null}}`,
		`{"Checks":[null,{"Definition":{"TTL":"1s"}}]}`, `{"Name":"x","Proxy":null,"Connect":{"SidecarService":{}}}`, `{"Status":"passing"}`,
		`{"Node":"n","Checks":[{"Definition":1}]}`, `{"TTL":"\ud800"}`, `{"LastContactThreshold":-1,"MinQuorum":1e3}`} {
		f.Add(seed)
	}
	h := newMocks().handler(f)
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{"catalog/register", "catalog/deregister", "agent/service/register", "agent/check/register", "agent/check/update/x", "operator/autopilot/configuration"} {
			w := do(t, h, "PUT /v1/"+path, body)
			switch {
			case w.Code == 200, w.Code == 400:
			case w.Code == 500 && (strings.Contains(w.Body.String(), "Must provide node") || strings.Contains(w.Body.String(), "PeerName") ||
				strings.HasPrefix(w.Body.String(), "Service tagged address")):
			default:
				t.Errorf("%s %q: %d %s", path, body, w.Code, w.Body)
			}
		}
	})
}

// FuzzProxy decodes arbitrary proxy configurations. The stored form must be valid JSON, and must
// not change if it is encoded and decoded again.
func FuzzProxy(f *testing.F) {
	f.Add([]byte(`{"Mode":"","Config":{"b":1,"a":null}}`))
	f.Add([]byte(`{"Expose":{"x":"<"}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var once, twice proxy
		if json.Unmarshal(text, &once) != nil {
			return
		}
		shown, err := json.Marshal(once)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if err := json.Unmarshal(shown, &twice); err != nil {
			t.Fatalf("%q became %q: %v", text, shown, err)
		}
		if again, _ := json.Marshal(twice); string(again) != string(shown) {
			t.Errorf("%q became %q, then %q", text, shown, again)
		}
	})
}

// FuzzKeyIsLiteral writes keys with each style of URL escaping that clients use. Each key must be
// written under exactly its own name, or not at all.
func FuzzKeyIsLiteral(f *testing.F) {
	for _, seed := range []string{"a//b/", "//host/x", "/..", "a/./b", ".a/..b/", "%2e%2e/", "a+b c", "\u00a0", "?x#y;z", "a\xffb"} {
		f.Add(seed)
	}
	m := newMocks()
	written := ""
	m.keys.apply = func(_ mvcc.WriteOptions, cmd any) (bool, error) {
		written = cmd.(*kv.Set).Key
		return true, nil
	}
	h := m.handler(f)
	f.Fuzz(func(t *testing.T, key string) {
		everything := ""
		for _, b := range []byte(key) {
			everything += fmt.Sprintf("%%%02x", b)
		}
		for _, spelled := range []string{(&url.URL{Path: "/v1/kv/" + key}).EscapedPath(), "/v1/kv/" + url.PathEscape(key), "/v1/kv/" + everything} {
			written = ""
			w := do(t, h, "PUT "+spelled, "x")
			refused := key == "" || strings.ContainsFunc(key, unprintable)
			if refused != (w.Code == http.StatusBadRequest) || !refused && (w.Code != http.StatusOK || written != key) || refused && written != "" {
				t.Errorf("%q as %q: got %d %s, and %q was written", key, spelled, w.Code, w.Body, written)
			}
		}
	})
}
