// Package access resolves ACL tokens for requests that an agent serves locally. Access to the
// replicated state is enforced on the servers, by package enforce.
package access

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// lookupTimeout bounds two waits: a server's wait for a usable view of the state, and any agent's
// wait for the leader to look up an unknown token. It is short because the agent's local endpoints
// must also respond while there is no leader. A distant client agent waits for at least two round
// trips instead.
const lookupTimeout = time.Second

// RecoveryAccessor is the accessor ID that is reported for the agent's recovery token. That token
// is not in the replicated state, so it has no accessor ID of its own.
const RecoveryAccessor = "00000000-0000-0000-0000-00000000000a"

// Reader evaluates queries of the replicated state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// finder resolves a token from the agent's own data: a server's state, or a client agent's cache.
type finder interface {
	find(ctx context.Context, token string) (*acl.Authorizer, error)
	// leaderTimeout returns how long the agent waits for the leader to look up an unknown token.
	leaderTimeout() time.Duration
}

// errGone is the denial for a token that is known to have expired or been deleted. Unlike a token
// that is merely unknown, it cannot be a new token that has not reached this agent yet.
var errGone = &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}

// Access resolves ACL tokens to permissions, for the requests that this agent serves locally.
type Access struct {
	store          Reader
	finder         finder
	recovery       func() string   // returns the recovery token's secret, or ""
	recoveryCaller *acl.Authorizer // the permissions of the recovery token
}

func newAccess(node string, recovery func() string, store Reader, f finder) *Access {
	rules := []acl.Rule{{Resource: acl.Agent, Name: node, Access: acl.Write}, {Resource: acl.Node, Prefix: true, Access: acl.Read}}
	grants := []acl.Grant{{Policy: "agent recovery token", Rules: rules}}
	return &Access{store: store, finder: f, recovery: recovery, recoveryCaller: &acl.Authorizer{Accessor: RecoveryAccessor, Permissions: acl.Compile(grants, false)}}
}

// Server returns the Access of a server, which resolves tokens in its own copy of the state. view
// must return a view in the requested consistency mode. store is used for lookups at the leader or
// at another server.
func Server(node string, recovery func() string, store Reader, view func(context.Context, mvcc.ReadOptions) (*state.View, mvcc.Meta, error), r *enforce.Enforcer) *Access {
	return newAccess(node, recovery, store, server{store, view, r})
}

type server struct {
	store  Reader
	view   func(context.Context, mvcc.ReadOptions) (*state.View, mvcc.Meta, error)
	rights *enforce.Enforcer
}

func (server) leaderTimeout() time.Duration { return lookupTimeout }

func (s server) find(ctx context.Context, token string) (*acl.Authorizer, error) {
	limited := ctx
	if ctx.Err() == nil { // a caller that does not wait needs no timer
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
	}
	v, meta, err := s.view(limited, mvcc.ReadOptions{Mode: mvcc.Stale})
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader: ACL tokens cannot be resolved yet; only the agent recovery token is accepted"}
	}
	if err != nil {
		return nil, err
	}
	if meta.KnownLeader && meta.LastContact > rpc.MaxLag && ctx.Err() == nil {
		// This server lags, so its own view may be outdated. Read through the store, which asks
		// another server while this one is behind.
		if g, _, err := readGrants(ctx, s.store, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, ""); err == nil {
			return g.Authorizer()
		} else if mvcc.CodeOf(err) == mvcc.Denied {
			if _, unknown := s.rights.Authorizer(v, token); unknown == nil {
				return nil, errGone
			}
			return nil, err
		}
	}
	caller, err := s.rights.Authorizer(v, token)
	if err != nil {
		if stored, _ := v.ACL.Token(&acl.TokenQuery{Secret: acl.Secret(token)}, nil); stored != nil && stored.Expired(s.rights.Clock.Now().UnixNano()) {
			return nil, errGone
		}
	}
	return caller, err
}

// Authorizer returns the identity and the permissions of a token. If this agent does not know the token,
// Authorizer looks it up at the leader. If the leader does not respond, the error has the code
// [mvcc.RetryLater] and wraps the denial.
func (a *Access) Authorizer(ctx context.Context, token string) (*acl.Authorizer, error) {
	if a.isRecovery(token) {
		return a.recoveryCaller, nil
	}
	found, err := a.finder.find(ctx, token)
	if mvcc.CodeOf(err) != mvcc.Denied {
		return found, err
	}
	// Ask the leader, because the token may be so new that it has not reached this agent yet.
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, a.finder.leaderTimeout())
	defer cancel()
	g, _, again := readGrants(limited, a.store, mvcc.ReadOptions{Token: token}, "")
	switch {
	case again == nil:
		return g.Authorizer()
	case mvcc.CodeOf(again) == mvcc.Denied, err == errGone, IsUnreachable(err):
		return nil, err
	case limited.Err() != nil:
		again = fmt.Errorf("no response within %v", time.Since(began).Round(100*time.Millisecond))
	}
	return nil, unconfirmed{&mvcc.Error{Code: mvcc.RetryLater, Text: fmt.Sprintf(
		"this agent does not know the ACL token, and cannot look it up at the leader: %v; try again", again)}, err}
}

// unconfirmed is a temporary error that replaces a denial that the leader could not confirm. Its
// text omits the denial, because clients discard their token when they see that text.
type unconfirmed struct{ temporary, denial error }

func (e unconfirmed) Error() string   { return e.temporary.Error() }
func (e unconfirmed) Unwrap() []error { return []error{e.temporary, e.denial} }

// Accessor returns the accessor ID of a token, or "" if this agent cannot find it. Unlike [Access.Authorizer],
// it does not ask the leader about an unknown token.
func (a *Access) Accessor(ctx context.Context, token string) string {
	if a.isRecovery(token) {
		return RecoveryAccessor
	}
	found, err := a.finder.find(ctx, token)
	// While no server can be reached, the down policy can resolve an unknown token as the anonymous
	// token. That accessor ID does not belong to the caller's token.
	if err != nil || (found.Accessor == acl.AnonymousAccessor && token != "" && token != string(acl.AnonymousSecret)) {
		return ""
	}
	return found.Accessor
}

func (a *Access) isRecovery(token string) bool {
	secret := a.recovery()
	return secret != "" && acl.Secret(secret).Equal(acl.Secret(token))
}

// AuthorizerOf returns the identity and the permissions of the token with an accessor ID. token is the
// caller's own token, with which the lookup is authorized.
func (a *Access) AuthorizerOf(ctx context.Context, token, accessor string) (*acl.Authorizer, error) {
	g, _, err := readGrants(ctx, a.store, mvcc.ReadOptions{Token: token}, accessor)
	if err != nil {
		return nil, err
	}
	return g.Authorizer()
}

// readGrants reads the permissions of the token with an accessor ID, or those of o.Token if
// accessor is empty.
func readGrants(ctx context.Context, from Reader, o mvcc.ReadOptions, accessor string) (*acl.Granted, mvcc.Meta, error) {
	value, meta, err := from.Read(ctx, o, &acl.GrantsQuery{Accessor: accessor})
	if err != nil {
		return nil, meta, err
	}
	g := value.(*acl.Granted)
	if g.Accessor == "" {
		return nil, meta, &mvcc.Error{Code: mvcc.Internal, Text: "ACLs are enabled on this agent but disabled on its servers: set acl.enabled on the servers"}
	}
	return g, meta, nil
}
