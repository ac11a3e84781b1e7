package api

import (
	"context"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// Programs that generate registrations send an empty Check for a service without a check, so that
// is accepted. An empty element of Checks is a mistake, and the error names its position.
func TestEmptyChecks(t *testing.T) {
	m := newMocks()
	registered, checks := false, 0
	m.local.addService = func(r check.Registration, _ bool) error {
		registered, checks = true, len(r.Checks)
		return nil
	}
	m.catalog.register = func(_ context.Context, _ string, r *health.Register) error {
		registered, checks = true, len(r.Checks)
		return nil
	}
	h := m.handler(t)
	const agent, catalog = "agent/service/register", "catalog/register"
	const noTTL = "Invalid check: TTL must be > 0 for TTL checks"
	for _, c := range []struct {
		path, body string
		checks     int
		refused    string
	}{
		{path: agent, body: `{"name":"web","check":{}}`},
		{path: agent, body: `{"Name":"web","Check":null}`},
		{path: agent, body: `{"Name":"web","Check":{"Args":[],"Header":{},"H2PingUseTLS":false,"Interval":"","TTL":""}}`},
		{path: catalog, body: `{"Node":"n","Address":"a","Check":{"ServiceTags":[],"Definition":{"Header":{},"Timeout":""}}}`},
		{path: agent, body: `{"Name":"web","Check":{"Name":"","HTTP":"","Args":null,"Header":null,"TCPUseTLS":false,"Interval":0}}`},
		{path: agent, body: `{"Name":"web","Check":{},"Checks":[]}`},
		{path: agent, body: `{"Name":"web","Check":{},"Checks":[{"TTL":"1m"}]}`, checks: 1},
		{path: agent, body: `{"Name":"web","Checks":[{}]}`, refused: noTTL + ": Checks[0] is empty"},
		{path: agent, body: `{"Name":"web","Check":{"TTL":"1m"},"Checks":[{"TTL":"1m"},null]}`, refused: noTTL + ": Checks[1] is empty"},
		{path: agent, body: `{"Name":"web","Check":{"Name":"c"},"Checks":[{}]}`, refused: noTTL},
		{path: agent, body: `{"Name":"web","Checks":[{"TTL":"1m"},{"Name":"c"}]}`, refused: noTTL + ": Checks[1]"},
		{path: agent, body: `{"Name":"web","Checks":[{"TTL":"1m"},{"TTL":"1m","Status":"fine"}]}`,
			refused: "Status for checks must 'passing', 'warning', 'critical': Checks[1]"},
		{path: agent, body: `{"Checks":[{}]}`, refused: "Missing service name"},
		{path: "agent/check/register", body: `{}`, refused: "Missing check name"},

		{path: catalog, body: `{"Node":"n","Address":"a","Service":{"Service":"web"},"Check":{}}`},
		{path: catalog, body: `{"Node":"n","Address":"a","Check":{"CheckID":"","ServiceTags":null,"Definition":{"Interval":"0s"}}}`},
		{path: catalog, body: `{"Node":"n","Address":"a","Check":{"Name":"c"}}`, checks: 1},
		{path: catalog, body: `{"Node":"n","Address":"a","Checks":[{"Name":"c"},{}]}`, refused: "Invalid check: Checks[1] is empty"},
		{path: catalog, body: `{"Node":"n","Address":"a","Checks":[null]}`, refused: "Invalid check: Checks[0] is empty"},
	} {
		registered, checks = false, 0
		w := do(t, h, "PUT /v1/"+c.path, c.body)
		if c.refused != "" && (w.Code != 400 || w.Body.String() != c.refused || registered) {
			t.Errorf("%s %s: got %d %s, want it refused with %q", c.path, c.body, w.Code, w.Body, c.refused)
		}
		if c.refused == "" && (w.Code != 200 || !registered || checks != c.checks) {
			t.Errorf("%s %s: got %d %s and %d checks, want %d", c.path, c.body, w.Code, w.Body, checks, c.checks)
		}
	}
}
