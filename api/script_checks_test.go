package api

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/auth/enforce"
)

func TestScriptChecksFromOtherHosts(t *testing.T) {
	const script, ttl = `{"Name": "a", "Args": ["true"], "Interval": "1s"}`, `{"Name": "a", "TTL": "1s"}`
	const other, own = "192.0.2.9:1234", "[::ffff:127.0.0.1]:1234"
	for name, c := range map[string]struct {
		check, from, policy, token, origin string
		tls                                *tls.ConnectionState
		listed, disabled, refused          bool
	}{
		"another host":           {check: script, from: other, refused: true},
		"a token without ACLs":   {check: script, from: other, token: root, refused: true},
		"no client certificate":  {check: script, from: other, tls: &tls.ConnectionState{}, refused: true},
		"ACLs that allow":        {check: script, from: other, policy: "allow", refused: true},
		"a web page on the host": {check: script, from: own, origin: "http://example.com", refused: true},

		"another kind of check":      {check: ttl, from: other},
		"the agent's host":           {check: script, from: own},
		"a Unix socket":              {check: script, from: "@"},
		"a token":                    {check: script, from: other, policy: "allow", token: root},
		"a grant to anonymous":       {check: script, from: other, policy: "deny"},
		"a client certificate":       {check: script, from: other, tls: &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{}}}}},
		"a listed network":           {check: script, from: other, listed: true},
		"left to the local registry": {check: script, from: other, disabled: true},
	} {
		g := newGuarded(t)
		g.rights = enforce.New(enforce.Config{Datacenter: "dc1", Open: true})
		h := g.http
		if h.Config.ACLDefaultPolicy = c.policy; c.policy == "" {
			h.Access = nil
		}
		if !c.disabled {
			h.Config.ThisHost = netip.MustParsePrefix("127.0.0.1/32")
		}
		if c.listed {
			h.Config.AllowWriteFrom = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		}
		for path, body := range map[string]string{"check": c.check, "service": `{"Name": "web", "Checks": [` + ttl + "," + c.check + "]}"} {
			r := httptest.NewRequest(http.MethodPut, "/v1/agent/"+path+"/register", strings.NewReader(body))
			r.RemoteAddr, r.TLS = c.from, c.tls
			r.Header.Set("X-Consul-Token", c.token)
			r.Header.Set("Origin", c.origin)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if want := map[bool]int{true: http.StatusForbidden, false: http.StatusOK}[c.refused]; w.Code != want {
				t.Errorf("%s, registering a %s: got %d %s", name, path, w.Code, w.Body)
			}
		}
	}
}
