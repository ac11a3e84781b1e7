package secondary

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Error texts that clients compare, so they must not change.
const (
	textNoBootstrap   = "ACL support disabled"
	textNoLocalTokens = "Local tokens are disabled"
	textNoAuthMethods = "Token replication is required for auth methods to function"
	textGlobalMethod  = "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter"
)

// Router decides which datacenter serves an ACL request. It implements replica.Secondary.
type Router struct {
	*Config
	Replicator *Replicator
	Resolver   *Resolver
}

// Read serves the queries that this datacenter's state cannot answer. For all others it returns
// a nil value and a nil error.
func (r *Router) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	switch q := q.(type) {
	case *acl.ExportQuery, *acl.ResolveQuery:
		return nil, mvcc.Meta{}, invalid("the datacenter %q is not the primary: its primary_datacenter is %q", r.Datacenter, r.Primary)
	case *acl.GrantsQuery:
		if q.Accessor == "" {
			return nil, mvcc.Meta{}, nil
		}
	case *acl.TokenQuery, *acl.Tokens, *acl.AuthMethodQuery, *acl.AuthMethods, *acl.BindingRuleQuery, *acl.BindingRules:
	default:
		return nil, mvcc.Meta{}, nil
	}
	v, meta, err := r.Local.View(ctx, o)
	if err == nil {
		// Resolve the caller's token. If the token is new, this also waits until it is replicated,
		// so that a request for the token's own details finds it.
		_, err = r.Enforcer.Authorizer(v, o.Token)
	}
	if err != nil || !r.resolvesRemotely(v.ACL) {
		return nil, meta, err
	}
	value, meta, err := r.readUnreplicated(ctx, v.ACL, o, q)
	return value, meta, r.remoteError(err)
}

// readUnreplicated implements [Router.Read] for the case that global tokens are not replicated, and
// so must be read at the primary.
func (r *Router) readUnreplicated(ctx context.Context, t *acl.Table, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	o.Datacenter, o.Token = r.Primary, outgoing(t, o.Token)
	switch q := q.(type) {
	case *acl.Tokens:
		return r.Remote.Read(ctx, o, q)
	case *acl.TokenQuery:
		if !isLocal(t, q.Accessor) && !t.IsLocal(q.Secret) {
			return r.Remote.Read(ctx, o, q)
		}
	case *acl.GrantsQuery:
		if !isLocal(t, q.Accessor) {
			resolved, meta, err := r.resolve(ctx, o, q.Accessor)
			if err != nil {
				return nil, meta, err
			}
			granted := *resolved.Granted
			granted.Open = r.Open
			return &granted, meta, nil
		}
	default:
		// Reject the request only if this datacenter has no auth methods. Those from an earlier
		// configuration stay visible, so that an operator can delete them.
		if methods, _ := t.AuthMethods(nil, nil); !r.ReplicateTokens && len(methods) == 0 {
			return nil, mvcc.Meta{}, invalid(textNoAuthMethods)
		}
	}
	return nil, mvcc.Meta{}, nil
}

// Apply executes or rejects the commands that must not enter this datacenter's log. For all
// others it returns nil.
func (r *Router) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) *state.Result {
	v := r.Machine.View()
	switch cmd.(type) {
	case *acl.DescribeReplication:
		return new(state.ResultWith(r.Replicator.describe()))
	case *acl.SyncReplication:
		r.Replicator.sync(ctx)
		return &state.Result{OK: true}
	case *acl.ResetReplication:
		if refusal := r.Enforcer.Write(v, o.Token, cmd); refusal != nil {
			return refusal
		}
		return r.reset(ctx)
	}
	if state.ChangesGlobal(v, cmd) && !Independent(v.ACL) {
		return r.forward(ctx, v.ACL, o, cmd)
	}
	if text := r.unsupported(v.ACL, cmd); text != "" && !Independent(v.ACL) {
		if refusal := r.Enforcer.Write(v, o.Token, cmd); refusal != nil {
			return refusal
		}
		return failure(invalid("%s", text))
	}
	if _, ok := cmd.(*acl.SetToken); ok && r.Enforcer.Write(v, o.Token, cmd) == nil {
		if result, _ := v.DryRun(cmd); result.Refused() {
			r.Replicator.sync(ctx) // the token may link to a policy or role that was just created
		}
	}
	return nil
}

func (r *Router) reset(ctx context.Context) *state.Result {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := r.Replicator.request(ctx, true); err != nil {
		return failure(err)
	}
	return &state.Result{OK: true}
}

// unsupported returns the reason why a secondary rejects a command, or "".
func (r *Router) unsupported(t *acl.Table, cmd any) string {
	var method *acl.AuthMethod
	switch c := cmd.(type) {
	case *acl.Bootstrap:
		return textNoBootstrap
	case *acl.SetToken:
		if c.Create && !r.ReplicateTokens {
			return textNoLocalTokens
		}
		return ""
	case *acl.SetAuthMethod:
		method = &c.Method
	case *acl.Login:
		method, _ = t.AuthMethod(&acl.AuthMethodQuery{Name: c.AuthMethod}, nil)
	case *acl.SetBindingRule:
	default:
		return ""
	}
	switch {
	case !r.ReplicateTokens:
		return textNoAuthMethods
	case method != nil && method.Locality == "global":
		return textGlobalMethod
	}
	return ""
}

// forward executes a command in the primary, and waits briefly until its effect is visible here.
func (r *Router) forward(ctx context.Context, t *acl.Table, o mvcc.WriteOptions, cmd any) *state.Result {
	if !r.Replicator.describe().Running { // replication is suspended, so the change would not arrive
		return failure(invalid("cannot change policies, roles or global tokens through the datacenter %q: %v", r.Datacenter, r.Replicator.suspended(t)))
	}
	o.Datacenter, o.Token = r.Primary, outgoing(t, o.Token)
	// Resolve the token at the primary first. That rejects tokens that are local to the primary. It
	// also fails if the supposed primary is itself a secondary, so a misconfiguration cannot
	// forward a command in a loop.
	if _, _, err := r.resolve(ctx, mvcc.ReadOptions{Token: o.Token}, ""); err != nil {
		return failure(r.remoteError(err))
	}
	result, err := r.Remote.Apply(ctx, o, cmd)
	if err != nil {
		return failure(r.remoteError(err))
	}
	if c, ok := cmd.(*acl.SetToken); !ok || !c.Create {
		r.Resolver.invalidate()
	}
	r.Replicator.sync(ctx)
	return &result
}

// outgoing returns the token to send to the primary. It replaces a local token with the anonymous
// token, because a local token must never leave its datacenter.
func outgoing(t *acl.Table, token string) string {
	if t.IsLocal(acl.Secret(token)) {
		return ""
	}
	return token
}

func isLocal(t *acl.Table, accessor string) bool {
	token, _ := t.Token(&acl.TokenQuery{Accessor: accessor}, nil)
	return token != nil && token.Local
}

func failure(err error) *state.Result {
	return &state.Result{Err: &mvcc.Error{Code: mvcc.CodeOf(err), Text: err.Error()}}
}
