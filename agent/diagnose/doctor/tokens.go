package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// TokenFaults describes the problems with the ACL tokens that an agent itself uses.
type TokenFaults struct {
	// AgentInvalid is set if the servers do not know the agent token, and DNSInvalid if they do not
	// know the DNS token.
	AgentInvalid, DNSInvalid bool `json:",omitempty"`
	// DNSBlind is set if the DNS token lacks the permissions to read any instance.
	DNSBlind bool `json:",omitempty"`
	// AgentJoined is set if the agent token is a node token, and DNSJoined if the DNS token is one.
	AgentJoined, DNSJoined bool `json:",omitempty"`
	// Untested is set if a token could not be resolved in time.
	Untested bool `json:",omitempty"`
}

// resolve returns the permissions of a token, or sets invalid if the servers reject the token. If
// the token cannot be resolved in time, caller is nil and invalid is false.
func resolve(ctx context.Context, a *access.Access, token string) (caller *acl.Authorizer, invalid bool) {
	caller, err := a.Authorizer(ctx, token)
	// A denial marks the token as invalid even if the leader has not confirmed it. The exception is
	// a denial that only means that no server could be reached.
	return caller, errors.Is(err, &mvcc.Error{Code: mvcc.Denied}) && !access.IsUnreachable(err)
}

// testedToken is the result of [resolve].
type testedToken struct {
	caller  *acl.Authorizer
	invalid bool
}

// testTokens resolves each distinct token, and returns the results by token. complete is false if
// any token could not be resolved in time. The agent caches resolved tokens, so the next
// examination gets further than one that timed out.
func testTokens(ctx context.Context, a *access.Access, tokens []string) (_ map[string]testedToken, complete bool) {
	tokens = slices.Compact(slices.Sorted(slices.Values(tokens)))
	tested := make([]testedToken, len(tokens))
	var next atomic.Int64
	var testers sync.WaitGroup
	for range min(len(tokens), maxTokenTests) {
		testers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(tokens) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				tested[i].caller, tested[i].invalid = resolve(ctx, a, tokens[i])
			}
		})
	}
	testers.Wait()
	results := make(map[string]testedToken, len(tokens))
	for i, token := range tokens {
		results[token] = tested[i]
	}
	return results, !slices.Contains(tested, testedToken{})
}

// lacks reports whether a token is denied the given access to a resource. It returns false if
// caller is nil, which means that ACLs are disabled or that the token could not be resolved.
func lacks(caller *acl.Authorizer, r acl.Resource, name string, want acl.Access) bool {
	return caller != nil && !caller.Decide(r, name, want).Allowed
}

// probeTokens tests the agent, DNS and default tokens, and the tokens of the agent's services. It
// stores in out the problems that [TokenFaults] has a field for, and returns the others as faults.
func (p *Prober) probeTokens(ctx context.Context, out *TokenFaults) (faults []Fault) {
	if p.Tokens == nil {
		return nil
	}
	tokens, ofService := []string{p.Tokens.Agent(), p.Tokens.Default()}, map[string]string{}
	if len(p.Started.DNSAddrs) > 0 {
		tokens = append(tokens, p.Tokens.DNS())
	}
	services := p.Local.Services()
	for _, s := range services {
		if token, ok := p.Local.ServiceToken(s.ID); ok {
			tokens, ofService[s.ID] = append(tokens, token), token
		}
	}
	tested, complete := testTokens(ctx, p.Access, tokens)
	out.Untested = !complete
	out.AgentJoined, out.DNSJoined = acl.Secret(p.Tokens.Agent()).IsNodeToken(), acl.Secret(p.Tokens.DNS()).IsNodeToken()
	test := func(token string) (*acl.Authorizer, bool) { return tested[token].caller, tested[token].invalid }
	var agent, dns *acl.Authorizer
	agent, out.AgentInvalid = test(p.Tokens.Agent())
	if lacks(agent, acl.Node, p.Started.NodeName, acl.Write) {
		faults = append(faults, Fault{Kind: kindAgentTokenDenied.code})
	}
	if len(p.Started.DNSAddrs) > 0 {
		dns, out.DNSInvalid = test(p.Tokens.DNS())
		if dns != nil {
			out.DNSBlind = !dns.AllowsAnyBelow(acl.Service, "", acl.Read) || !dns.AllowsAnyBelow(acl.Node, "", acl.Read)
		}
	}
	implicit, invalid := test(p.Tokens.Default())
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
	for key, token := range map[string]*acl.Authorizer{"agent": agent, "dns": dns, "default": implicit} {
		if token != nil && token.ExpiresAt != 0 && time.Until(time.Unix(0, token.ExpiresAt)) < tokenNotice {
			faults = append(faults, faultf(kindTokenExpires, "acl.tokens.%s, at %s", key, time.Unix(0, token.ExpiresAt).UTC().Format(time.RFC3339))...)
		}
	}
	configured := p.Running.Load().ACL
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
	for _, s := range services {
		token, ok := ofService[s.ID]
		if !ok {
			continue
		}
		if caller, invalid := test(token); invalid || lacks(caller, acl.Service, s.Name, acl.Write) {
			state, _ := p.Local.InstanceState(s.ID)
			faults = append(faults, Fault{Kind: kindServiceToken.code, Service: s.Name, Detail: s.ID, Labelled: isLabelled(state)})
		}
		if lacks(dns, acl.Service, s.Name, acl.Read) || lacks(dns, acl.Node, p.Started.NodeName, acl.Read) {
			faults = append(faults, Fault{Kind: kindDNSTokenDenied.code, Service: s.Name, Detail: s.ID})
		}
	}
	return faults
}

func (f *findings) checkTokens(r Report) {
	add := func(kind *kind, summary, fix, command string) {
		f.relate(apitype.Finding{Kind: kind.code, Node: r.Node, Summary: fmt.Sprintf(summary, r.Node), Fix: fix, Command: command}, relation{terse: true})
	}
	dnsRemedy := func(nodeTokenFix string) (fix, command string) {
		if r.Tokens.DNSJoined {
			return nodeTokenFix, joinTokensCommand
		}
		return replaceTokenFix("dns"), "muster acl token create -templated-policy=builtin/dns"
	}
	if r.Tokens.DNSInvalid {
		fix, command := dnsRemedy(access.InvalidNodeTokenFix)
		add(kindDNSToken, "The DNS token of %s is invalid, so its DNS queries fail unless it holds their results.", fix, command)
	}
	if r.Tokens.DNSBlind {
		fix, command := dnsRemedy(access.WeakNodeTokenFix)
		add(kindDNSBlind, "The DNS token of %s can read no instance, so its DNS responses are empty.", fix, command)
	}
	if r.Tokens.AgentInvalid {
		fix, command := f.agentTokenRemedy(r, replaceTokenFix("agent"))
		add(kindAgentToken, "The agent token of %s is invalid, so it cannot sync its node.", fix, command)
	}
}

// joinTokensCommand shows the join tokens with their policies.
const joinTokensCommand = "muster acl token list"

func replaceTokenFix(key string) string {
	return fmt.Sprintf(`Create a token, set it as acl.tokens.%s on that host, and reload the agent. If the old one was set through the API, use "muster acl set-agent-token %[1]s" instead. `+
		`"muster setup acl" creates generated tokens, and "muster setup rotate-token" replaces deleted ones.`, key)
}

// agentTokenRemedy returns the remedy for an agent that cannot write its node. storedFix applies if
// the agent token is not a node token.
func (f *findings) agentTokenRemedy(r Report, storedFix string) (fix, command string) {
	switch {
	case !r.Tokens.AgentJoined:
		return storedFix, "muster acl token create " + nodeIdentity(r.Node, f.datacenter)
	case r.Tokens.AgentInvalid:
		return access.InvalidNodeTokenFix, joinTokensCommand
	}
	return access.WeakNodeTokenFix, joinTokensCommand
}
