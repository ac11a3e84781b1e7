package doctor

import (
	"context"
	"fmt"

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
}

// CheckTokens resolves the agent token and, unless dns is nil, the DNS token. A token that cannot be resolved
// in time has no fault.
func CheckTokens(ctx context.Context, a *access.Access, agent string, dns *string) (out TokenFaults) {
	resolve := func(token string) (caller *acl.Asker, invalid bool) {
		ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
		defer cancel()
		caller, err := a.Asker(ctx, token)
		return caller, mvcc.CodeOf(err) == mvcc.Denied && !access.IsUnreachable(err)
	}
	_, out.AgentInvalid = resolve(agent)
	if dns != nil {
		var caller *acl.Asker
		if caller, out.DNSInvalid = resolve(*dns); caller != nil {
			out.DNSBlind = !caller.AllowsAnyBelow(acl.Service, "", acl.Read) || !caller.AllowsAnyBelow(acl.Node, "", acl.Read)
		}
	}
	return out
}

func (f *findings) checkTokens(r Report) {
	add := func(severity api.Severity, summary, key, flag string) {
		f.add(api.Finding{Severity: severity, Check: checkToken, Node: r.Node, Summary: fmt.Sprintf(summary, r.Node),
			Fix:     fmt.Sprintf(`Create a token, set it as acl.tokens.%s on %s, and reload the agent. "muster setup acl" restores generated tokens.`, key, r.Node),
			Command: "muster acl token create " + flag})
	}
	const dnsPolicy = "-templated-policy=builtin/dns"
	if r.Tokens.DNSInvalid {
		add(api.SeverityError, "The DNS token of %s is invalid, so its DNS queries fail.", "dns", dnsPolicy)
	}
	if r.Tokens.DNSBlind {
		add(api.SeverityWarning, "The DNS token of %s can read no instance, so its DNS responses are empty.", "dns", dnsPolicy)
	}
	if r.Tokens.AgentInvalid {
		add(api.SeverityError, "The agent token of %s is invalid, so it cannot sync its node.", "agent", "-node-identity="+shellWord(r.Node+":"+f.datacenter))
	}
}
