package api

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestWebPages checks which requests the cross-origin and DNS rebinding protection rejects. It
// sends the requests that browsers, other clients and proxies would send to a local agent on port
// 8500.
func TestWebPages(t *testing.T) {
	const page, direct = "Mozilla/5.0 (X11; Linux x86_64)", "127.0.0.1:8500"
	for _, c := range []struct {
		name, request, host string
		headers             []string
		refused             bool
	}{
		{"a client", "PUT /v1/kv/a", direct, nil, false},
		{"a client that posts", "POST /v1/acl/login", direct, nil, false},
		{"a client by a name of its own", "PUT /v1/kv/a", "host.docker.internal:8500", nil, false},
		{"a client by a public name", "PUT /v1/kv/a", "agent.example.com:8500", []string{"User-Agent", "Go-http-client/1.1"}, false},
		{"Node.js by a public name", "GET /v1/kv/a", "agent.example.com:8500", []string{"Accept-Language", "*", "Sec-Fetch-Mode", "cors"}, false},
		{"curl with a page's content type", "POST /v1/query", direct, []string{"Content-Type", "application/x-www-form-urlencoded"}, false},
		{"a person with a browser", "GET /v1/kv/a", "localhost:8500", []string{"User-Agent", page}, false},
		{"by the name of the machine", "GET /v1/kv/a", "box:8500", []string{"User-Agent", page}, false},
		{"by a name in the cluster", "GET /v1/kv/a", "consul.service.consul:8500", []string{"User-Agent", page}, false},
		{"a page behind a proxy", "PUT /v1/kv/a", "ui.example.com", []string{"User-Agent", page, "Origin", "http://ui.example.com"}, false},
		{"a page behind a proxy that names the agent", "PUT /v1/kv/a", direct, []string{"User-Agent", page, "Origin", "http://ui.example.com"}, false},

		{"a form of another site", "POST /v1/operator/raft/transfer-leader", direct, []string{"Sec-Fetch-Site", "cross-site", "Content-Type", "text/plain"}, true},
		{"a form of another site in an old browser", "POST /v1/operator/raft/transfer-leader", direct, []string{"Origin", "http://evil.example.com"}, true},
		{"a site whose name leads here", "GET /v1/kv/?recurse", "evil.example.com:8500", []string{"User-Agent", page}, true},
		{"the same without a name of its browser", "GET /v1/kv/?recurse", "evil.example.com:8500", []string{"Referer", "http://evil.example.com:8500/"}, true},
		{"the same without a Referer either", "GET /v1/kv/?recurse", "evil.example.com:8500", []string{"User-Agent", "app", "Accept-Language", "en"}, true},
		{"the same with an empty language", "GET /v1/kv/?recurse", "evil.example.com:8500", []string{"Accept-Language", ""}, true},
		{"its writes", "PUT /v1/agent/service/register", "evil.github.io:8500", []string{"Origin", "http://evil.github.io:8500"}, true},
	} {
		m := newMocks()
		for _, allowed := range []string{"", "http://evil.example.com", "*"} {
			if allowed != "" {
				m.config.ResponseHeaders = map[string]string{"Access-Control-Allow-Origin": allowed}
			}
			method, target, _ := strings.Cut(c.request, " ")
			r := httptest.NewRequest(method, target, nil)
			r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8500}))
			r.Host = c.host
			for i := 0; i+1 < len(c.headers); i += 2 {
				r.Header.Set(c.headers[i], c.headers[i+1])
			}
			w := httptest.NewRecorder()
			m.handler(t).ServeHTTP(w, r)
			want := c.refused && allowed != "*" && (allowed == "" || r.Header.Get("Origin") != allowed)
			if got := w.Code == 403 && strings.Contains(w.Body.String(), "Cross-origin request rejected"); got != want {
				t.Errorf("%s, with %q allowed: %d %s", c.name, allowed, w.Code, w.Body)
			}
		}
	}
}

// A public host name is accepted on an interface other than loopback, because legitimate clients
// use such names there.
func TestWebPagesFromElsewhere(t *testing.T) {
	r := httptest.NewRequest("GET", "http://agent.example.com:8500/v1/catalog/nodes", nil)
	r.Header.Set("User-Agent", "Mozilla/5.0")
	r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 8500}))
	w := httptest.NewRecorder()
	newMocks().handler(t).ServeHTTP(w, r)
	if w.Code != 200 {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}
