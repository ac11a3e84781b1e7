package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// tokenTimeout is the total time that one explanation may spend on resolving the agent's own
// tokens.
const tokenTimeout = 2 * time.Second

// ownTokens resolves the tokens that the agent itself uses. It caches the results, so that one
// explanation resolves each token only once.
type ownTokens struct {
	access   *access.Access
	deadline time.Time
	resolved map[string]resolvedToken
}

type resolvedToken struct {
	caller *acl.Authorizer
	err    error
}

// fault says why a token does not grant a permission, as a predicate such as "does not exist or has
// expired". It returns "" if the token has the permission, or if the token cannot be resolved at
// the moment.
func (o *ownTokens) fault(ctx context.Context, token string, resource acl.Resource, name string, want acl.Access) string {
	r, ok := o.resolved[token]
	if !ok {
		ctx, cancel := context.WithDeadline(ctx, o.deadline)
		defer cancel()
		r.caller, r.err = o.access.Authorizer(ctx, token)
		o.resolved[token] = r
	}
	switch {
	case mvcc.CodeOf(r.err) == mvcc.Denied && !access.IsUnreachable(r.err):
		return "does not exist or has expired"
	case r.err != nil, r.caller.Decide(resource, name, want).Allowed:
		return ""
	case token == "":
		return fmt.Sprintf("is not set, and the anonymous token lacks %s:%s on %q", resource, want, name)
	}
	return fmt.Sprintf("lacks %s:%s on %q", resource, want, name)
}

// checksTokens reports whether the explanation should test this agent's own tokens. It should if
// ACLs are enabled and the instances are in the local datacenter.
func (x *explanation) checksTokens() bool { return x.Access != nil && x.Tokens != nil && !x.remote }

// dnsOmission sets out.Omitted if this agent's DNS omits an instance for a reason other than
// health: an invalid service name or address, or a DNS token without permission. For a token
// problem, it also sets the reason and the remedy.
func (x *explanation) dnsOmission(ctx context.Context, out *apitype.DNSVerdict, e *health.Entry) {
	if !out.Configured.Answered || x.DNS == nil {
		return
	}
	// An invalid service name or address needs no explanation here, because out.Remark or one of
	// the instance's warnings already describes it.
	out.Omitted = catalog.NotInDNS(e.Service.Name) != "" || lacksAddress(e)
	if out.Omitted || !x.checksTokens() {
		return
	}
	fault := x.tokens.fault(ctx, x.Tokens.DNS(), acl.Service, e.Service.Name, acl.Read)
	if fault == "" {
		fault = x.tokens.fault(ctx, x.Tokens.DNS(), acl.Node, e.Node.Name, acl.Read)
	}
	if fault != "" {
		out.Omitted, out.Remark = true, fmt.Sprintf("the DNS token of agent %s %s", x.Node, fault)
		out.Fix = x.tokenFix(x.Tokens.DNS(), replaceAgentToken("-templated-policy=builtin/dns", "dns", x.Node))
	}
}

// lacksAddress reports whether the address of an instance is invalid, and no tagged address can replace it.
func lacksAddress(e *health.Entry) bool {
	address, tagged := strings.TrimSpace(e.Service.Address), len(e.Service.TaggedAddresses)
	if address == "" {
		address, tagged = strings.TrimSpace(e.Node.Address), tagged+len(e.Node.TaggedAddresses)
	}
	_, fault := catalog.ParseAddress(address)
	return fault != "" && tagged == 0
}

// syncObstacle returns why the agent cannot sync one of its instances to the catalog, or why the
// instance's next change would fail to sync. It returns nil if there is no obstacle. It also
// returns nil if the servers have already rejected the instance, because [rejection] explains that
// case.
func (x *explanation) syncObstacle(ctx context.Context, here *local.InstanceState, e *health.Entry) *apitype.SyncProblem {
	if here.Refused {
		return nil
	}
	if x.Pool.Refused() != nil {
		return new(x.syncProblem(here))
	}
	if x.checksTokens() {
		if token, ok := x.Local.ServiceToken(here.Service.ID); ok {
			if fault := x.tokens.fault(ctx, token, acl.Service, here.Service.Name, acl.Write); fault != "" {
				return &apitype.SyncProblem{Cause: "its ACL token " + fault + ", so the servers will reject its next change", Fix: x.tokenFix(token, replaceServiceToken(here))}
			}
		}
		if fault := x.tokens.fault(ctx, x.Tokens.Agent(), acl.Node, x.Node, acl.Write); fault != "" {
			return &apitype.SyncProblem{
				Cause: fmt.Sprintf("the agent token of %s %s, so the agent cannot sync its node", x.Node, fault),
				Fix:   x.tokenFix(x.Tokens.Agent(), replaceAgentToken("-node-identity="+safeName(x.Node)+":"+x.Datacenter, "agent", x.Node)),
			}
		}
	}
	for _, c := range here.Checks {
		agrees := func(stored *health.Check) bool { return stored.ID == c.Check.ID && stored.Status == c.Check.Status }
		if !c.Synced && !slices.ContainsFunc(e.Checks, agrees) {
			return &apitype.SyncProblem{
				Cause: fmt.Sprintf("check %s is %s at the agent, which has not synced that status", c.Check.ID, c.Check.Status),
				Fix:   `if this persists, run "muster doctor" for the cause`,
			}
		}
	}
	return nil
}

// tokenFix returns the remedy for a token in which [ownTokens.fault] has found a fault. storedFix
// applies unless the token is a node token.
func (x *explanation) tokenFix(token, storedFix string) string {
	switch {
	case !acl.Secret(token).IsNodeToken():
		return storedFix
	case x.tokens.resolved[token].err != nil:
		return access.InvalidNodeTokenFix
	}
	return access.WeakNodeTokenFix
}

func replaceAgentToken(flag, kind, node string) string {
	return fmt.Sprintf(`create a token with "muster acl token create %s", and set it as acl.tokens.%s on %s; then run "muster reload" `+
		`(or "muster acl set-agent-token %[2]s", if the old one was set that way)`, flag, kind, node)
}
