package agent_test

import (
	"fmt"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
)

// BenchmarkAccess sends requests to an agent with ACLs enabled, using some of its 10,000 tokens.
// The baseline ("ceiling") is the same agent without ACLs.
func BenchmarkAccess(b *testing.B) {
	const atOnce, tokens, policies = 16, 10_000, 1_000
	on, off := agenttest.Start(b, append(integration.DefaultDeny(), agenttest.OnDisk(b.TempDir()))...), agenttest.Start(b, agenttest.OnDisk(b.TempDir()))
	install := &acl.Install{Managed: true}
	for n := range policies {
		install.Policies = append(install.Policies, acl.Policy{ID: integration.UUID(n + 1), Name: fmt.Sprint("team-", n), Rules: fmt.Sprintf(
			`node_prefix "" { policy = "read" } service "web" { policy = "read" } key_prefix "app/" { policy = "read" } key_prefix "team-%d/" { policy = "write" }`, n)})
	}
	for n := range tokens {
		install.Tokens = append(install.Tokens, acl.Token{Accessor: integration.UUID(n + 1), Secret: acl.Secret(integration.UUID(n + 1)), Grants: acl.Grants{
			Policies: []acl.Link{{ID: integration.UUID(n%policies + 1)}, {ID: integration.UUID((n+1)%policies + 1)}},
		}})
	}
	if err := on.ApplyOwn(b.Context(), install); err != nil {
		b.Fatal(err)
	}
	if err := on.SetToken("dns", integration.UUID(1)); err != nil {
		b.Fatal(err)
	}
	for _, a := range []*agenttest.Agent{on, off} {
		a.Put(b, "/v1/kv/app/a", "value")
		for i := range 3 {
			a.Put(b, "/v1/catalog/register", fmt.Sprintf(`{"Node": "web-%d", "Address": "10.0.0.%[1]d", "Service": {"Service": "web", "Port": 80}}`, i+1))
		}
	}
	asking := func(target string, tokens uint64) func(out []byte, serial uint64) []byte {
		return func(out []byte, serial uint64) []byte {
			return fmt.Appendf(out, "GET %s HTTP/1.1\r\nHost: muster\r\nX-Consul-Token: %s\r\n\r\n", target, integration.UUID(int(serial%tokens)+1))
		}
	}
	for _, c := range []struct {
		name, target string
		tokens       uint64
	}{
		{"key", "/v1/kv/app/a", 1}, {"key-by-all-tokens", "/v1/kv/app/a", tokens}, {"health", "/v1/health/service/web?passing", 1},
	} {
		request := asking(c.target, c.tokens)
		ours, ceiling := clients(b, atOnce, dialHTTP(on.HTTP, request)), clients(b, atOnce, dialHTTP(off.HTTP, request))
		b.Run(c.name, func(b *testing.B) { compare(b, ours, ceiling) })
	}
	query, err := new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeSRV).Pack()
	if err != nil {
		b.Fatal(err)
	}
	ours, ceiling := clients(b, atOnce, dialDNS(on.DNS, query)), clients(b, atOnce, dialDNS(off.DNS, query))
	b.Run("dns", func(b *testing.B) { compare(b, ours, ceiling) })
}
