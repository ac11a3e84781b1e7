package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// TokenFaults describes an agent's own tokens.
type TokenFaults struct {
	// AgentInvalid and DNSInvalid are set if the servers do not know the token.
	AgentInvalid, DNSInvalid bool `json:",omitempty"`
	// DNSBlind is set if the DNS token can read no instance.
	DNSBlind bool `json:",omitempty"`
	// Untested is set if a token was not resolved in time, and TooMany if there are more than maxTokens.
	Untested, TooMany bool `json:",omitempty"`
}

// resolve returns the permissions of a token. If it cannot be resolved in time, it has neither these nor a fault.
func resolve(ctx context.Context, a *access.Access, token string) (caller *acl.Asker, invalid bool) {
	caller, err := a.Asker(ctx, token)
	return caller, errors.Is(err, &mvcc.Error{Code: mvcc.Denied}) && !access.IsUnreachable(err) // also if the leader has not confirmed it
}

// tokenTester resolves each token of a report once.
type tokenTester struct {
	access  *access.Access
	results map[string]testedToken
	out     *TokenFaults
}

type testedToken struct {
	caller  *acl.Asker
	invalid bool
}

// test is like resolve, and records whether a token remains untested.
func (t *tokenTester) test(ctx context.Context, token string) (caller *acl.Asker, invalid bool) {
	r, known := t.results[token]
	switch {
	case known:
	case len(t.results) == maxTokens:
		t.out.TooMany = true
	default:
		r.caller, r.invalid = resolve(ctx, t.access, token)
		t.results[token], t.out.Untested = r, t.out.Untested || r == testedToken{}
	}
	return r.caller, r.invalid
}

// lacks reports whether a resolved token is denied an access.
func lacks(caller *acl.Asker, r acl.Resource, name string, want acl.Access) bool {
	return caller != nil && !caller.Decide(r, name, want).Allowed
}

// probeTokens tests the agent's own tokens. The faults that release 0.4 knows go to out.
func (p *Prober) probeTokens(ctx context.Context, out *TokenFaults) (faults []Fault) {
	if p.Tokens == nil {
		return nil
	}
	tester := &tokenTester{access: p.Access, results: map[string]testedToken{}, out: out}
	var agent, dns *acl.Asker
	if agent, out.AgentInvalid = tester.test(ctx, p.Tokens.Agent()); lacks(agent, acl.Node, p.Started.NodeName, acl.Write) {
		faults = append(faults, Fault{Kind: kindAgentTokenDenied.code})
	}
	if len(p.Started.DNSAddrs) > 0 {
		if dns, out.DNSInvalid = tester.test(ctx, p.Tokens.DNS()); dns != nil {
			out.DNSBlind = !dns.AllowsAnyBelow(acl.Service, "", acl.Read) || !dns.AllowsAnyBelow(acl.Node, "", acl.Read)
		}
	}
	implicit, invalid := tester.test(ctx, p.Tokens.Default())
	switch configured := p.Tokens.Default() != ""; {
	case invalid && configured:
		faults = append(faults, Fault{Kind: kindDefaultToken.code})
	case implicit == nil || p.Started.ACL.Open || lacks(implicit, acl.ACL, "", acl.Write):
	case configured:
		faults = append(faults, faultf(kindOpenToken, "acl.tokens.default has acl:write")...)
	case p.Started.Server:
		faults = append(faults, faultf(kindOpenToken, "the anonymous token has acl:write")...)
	}
	if implicit != nil && !p.Started.ACL.Open && (p.Started.Server || p.Tokens.Default() != "") && implicit.CheckBelow(acl.Key, "", acl.Read) == nil {
		faults = append(faults, faultf(kindRisky, "the anonymous token or acl.tokens.default gives requests without a token access to all keys")...)
	}
	for key, token := range map[string]*acl.Asker{"agent": agent, "dns": dns, "default": implicit} {
		if token != nil && token.ExpiresAt != 0 && time.Until(time.Unix(0, token.ExpiresAt)) < tokenNotice {
			faults = append(faults, faultf(kindTokenExpires, "acl.tokens.%s, at %s", key, time.Unix(0, token.ExpiresAt).UTC().Format(time.RFC3339))...)
		}
	}
	configured := p.Running().ACL
	for key, token := range map[string]string{"agent": p.Tokens.Agent(), "dns": p.Tokens.DNS(), "default": p.Tokens.Default()} {
		switch inFile := configured.Tokens[key]; {
		case token == inFile, inFile == "" && key != "default" && token == p.Tokens.Default():
		case !configured.PersistTokens:
			faults = append(faults, faultf(kindTokenAPI, "acl.tokens.%s, which a restart loses without acl.enable_token_persistence", key)...)
		case inFile != "":
			faults = append(faults, faultf(kindTokenAPI, "acl.tokens.%s", key)...)
		}
	}
	if out.DNSBlind {
		dns = nil
	}
	return append(faults, p.probeServiceTokens(ctx, tester, dns)...)
}

// probeServiceTokens finds the services whose next change would be rejected, and those that the DNS token cannot read.
func (p *Prober) probeServiceTokens(ctx context.Context, tester *tokenTester, dns *acl.Asker) (faults []Fault) {
	for _, s := range p.Local.Services() {
		token, ok := p.Local.ServiceToken(s.ID)
		if !ok {
			continue
		}
		if caller, invalid := tester.test(ctx, token); invalid || lacks(caller, acl.Service, s.Name, acl.Write) {
			faults = append(faults, Fault{Kind: kindServiceToken.code, Service: s.Name, Detail: s.ID})
		}
		if lacks(dns, acl.Service, s.Name, acl.Read) || lacks(dns, acl.Node, p.Started.NodeName, acl.Read) {
			faults = append(faults, Fault{Kind: kindDNSTokenDenied.code, Service: s.Name, Detail: s.ID})
		}
	}
	return faults
}

func (f *findings) checkTokens(r Report) {
	add := func(kind, summary, key, flag string) {
		f.relate(api.Finding{Kind: kind, Node: r.Node, Summary: fmt.Sprintf(summary, r.Node),
			Fix: fmt.Sprintf(`Create a token, set it as acl.tokens.%s on that host, and reload the agent. If the old one was set through the API, use "muster acl set-agent-token %[1]s" instead. `+
				`"muster setup acl" creates generated tokens, and "muster setup rotate-token" replaces deleted ones.`, key),
			Command: "muster acl token create " + flag}, relation{terse: true})
	}
	const dnsPolicy = "-templated-policy=builtin/dns"
	if r.Tokens.DNSInvalid {
		add(kindDNSToken.code, "The DNS token of %s is invalid, so its DNS queries fail unless it holds their results.", "dns", dnsPolicy)
	}
	if r.Tokens.DNSBlind {
		add(kindDNSBlind.code, "The DNS token of %s can read no instance, so its DNS responses are empty.", "dns", dnsPolicy)
	}
	if r.Tokens.AgentInvalid {
		add(kindAgentToken.code, "The agent token of %s is invalid, so it cannot sync its node.", "agent", nodeIdentity(r.Node, f.datacenter))
	}
}
