package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// tokenTimeout is how long one explanation waits for the permissions of all the agent's own tokens.
const tokenTimeout = 2 * time.Second

// ownTokens resolves the tokens that the agent itself uses, each once for an explanation.
type ownTokens struct {
	access   *access.Access
	deadline time.Time
	resolved map[string]resolvedToken
}

type resolvedToken struct {
	caller *acl.Asker
	err    error
}

// fault completes a sentence that begins with a token, or returns "" if the token has the permission. A token that cannot
// be resolved now has no fault.
func (o *ownTokens) fault(ctx context.Context, token string, resource acl.Resource, name string, want acl.Access) string {
	r, ok := o.resolved[token]
	if !ok {
		ctx, cancel := context.WithDeadline(ctx, o.deadline)
		defer cancel()
		r.caller, r.err = o.access.Asker(ctx, token)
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

// checksTokens reports whether this agent's view of its tokens applies to the instances.
func (x *explanation) checksTokens() bool { return x.Access != nil && x.Tokens != nil && !x.remote }

// dnsOmission completes the verdict of an instance that this agent's DNS omits although it is healthy enough.
func (x *explanation) dnsOmission(ctx context.Context, out *api.DNSVerdict, e *health.Entry) {
	if !out.Configured.Answered || x.DNS == nil || x.DNS() == nil {
		return
	}
	out.Omitted = catalog.NotInDNS(e.Service.Name) != "" || lacksAddress(e) // the remark or a warning explains these
	if out.Omitted || !x.checksTokens() {
		return
	}
	fault := x.tokens.fault(ctx, x.Tokens.DNS(), acl.Service, e.Service.Name, acl.Read)
	if fault == "" {
		fault = x.tokens.fault(ctx, x.Tokens.DNS(), acl.Node, e.Node.Name, acl.Read)
	}
	if fault != "" {
		out.Omitted, out.Remark = true, fmt.Sprintf("the DNS token of agent %s %s", x.Node, fault)
		out.Fix = replaceAgentToken("-templated-policy=builtin/dns", "dns", x.Node)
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

// syncObstacle says why the catalog does not follow an instance of this agent, or would not follow its next change. It
// returns nil if there is no such reason, or if [rejection] gives it.
func (x *explanation) syncObstacle(ctx context.Context, here *local.InstanceState, e *health.Entry) *api.SyncProblem {
	if here.Refused {
		return nil
	}
	if x.Pool.Refused() != nil {
		return new(x.syncProblem(here))
	}
	if x.checksTokens() {
		if token, ok := x.ServiceToken(here.Service.ID); ok {
			if fault := x.tokens.fault(ctx, token, acl.Service, here.Service.Name, acl.Write); fault != "" {
				return &api.SyncProblem{Cause: "its ACL token " + fault + ", so the servers will reject its next change", Fix: replaceServiceToken(here)}
			}
		}
		if fault := x.tokens.fault(ctx, x.Tokens.Agent(), acl.Node, x.Node, acl.Write); fault != "" {
			return &api.SyncProblem{
				Cause: fmt.Sprintf("the agent token of %s %s, so the agent cannot sync its node", x.Node, fault),
				Fix:   replaceAgentToken("-node-identity="+safeName(x.Node)+":"+x.Datacenter, "agent", x.Node),
			}
		}
	}
	for _, c := range here.Checks {
		agrees := func(stored *health.Check) bool { return stored.ID == c.Check.ID && stored.Status == c.Check.Status }
		if !c.Synced && !slices.ContainsFunc(e.Checks, agrees) {
			return &api.SyncProblem{
				Cause: fmt.Sprintf("check %s is %s at the agent, which has not synced that status", c.Check.ID, c.Check.Status),
				Fix:   `if this persists, run "muster doctor" for the cause`,
			}
		}
	}
	return nil
}

func replaceAgentToken(flag, kind, node string) string {
	return fmt.Sprintf(`create a token with "muster acl token create %s", and set it as acl.tokens.%s on %s; then run "muster reload" `+
		`(or "muster acl set-agent-token %[2]s", if the old one was set that way)`, flag, kind, node)
}
