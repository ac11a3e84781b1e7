// Package access resolves ACL tokens for requests that an agent serves locally. Access to the
// replicated state is enforced on the servers, by package rights.
package access

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/rights"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// lookupTimeout bounds how long a server looks for a view that is new enough, and everybody for a
// token that he has not found: what an agent says of itself is asked for when there is no
// leader, too.
const lookupTimeout = time.Second

// RecoveryAccessor stands for the agent's recovery token, which is no row of the state.
const RecoveryAccessor = "00000000-0000-0000-0000-00000000000a"

// Reader answers queries of the state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// finder finds the owner of a token by what this agent has at hand.
type finder interface {
	find(ctx context.Context, token string) (*acl.Asker, error)
}

// errGone denies a token that is known to have expired or been deleted, and so cannot be a new one.
var errGone = &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}

// Access tells who may do what at this agent.
type Access struct {
	store          Reader
	finder         finder
	recovery       func() string // the secret of the recovery token, or nothing
	recoveryCaller *acl.Asker    // of that
}

func newAccess(node string, recovery func() string, store Reader, f finder) *Access {
	rules := []acl.Rule{{Resource: acl.Agent, Name: node, Access: acl.Write}, {Resource: acl.Node, Prefix: true, Access: acl.Read}}
	grants := []acl.Grant{{Policy: "agent recovery token", Rules: rules}}
	return &Access{store, f, recovery, &acl.Asker{Accessor: RecoveryAccessor, Permissions: acl.Compile(grants, false)}}
}

// Server returns the Access of a server, which decides by its own view. View returns one
// that is as new as the options ask for, and store answers whatever is asked.
func Server(node string, recovery func() string, store Reader, view func(context.Context, mvcc.ReadOptions) (*state.View, mvcc.Meta, error), r *rights.Rights) *Access {
	return newAccess(node, recovery, store, server{store, view, r})
}

type server struct {
	store  Reader
	view   func(context.Context, mvcc.ReadOptions) (*state.View, mvcc.Meta, error)
	rights *rights.Rights
}

func (s server) find(ctx context.Context, token string) (*acl.Asker, error) {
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
		// The store asks another server if this one is behind.
		if g, _, err := readGrants(ctx, s.store, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, ""); err == nil {
			return g.Asker()
		} else if mvcc.CodeOf(err) == mvcc.Denied {
			if _, unknown := s.rights.Asker(v, token); unknown == nil {
				return nil, errGone
			}
			return nil, err
		}
	}
	caller, err := s.rights.Asker(v, token)
	if err != nil {
		if stored, _ := v.ACL.Token(&acl.TokenQuery{Secret: acl.Secret(token)}, nil); stored != nil && stored.Expired(s.rights.Now().UnixNano()) {
			return nil, errGone
		}
	}
	return caller, err
}

// Asker returns the owner of a token with its permissions. If the leader does not confirm that a token
// is unknown, the error has the code [mvcc.RetryLater], and wraps the denial.
func (a *Access) Asker(ctx context.Context, token string) (*acl.Asker, error) {
	if a.isRecovery(token) {
		return a.recoveryCaller, nil
	}
	found, err := a.finder.find(ctx, token)
	if mvcc.CodeOf(err) != mvcc.Denied {
		return found, err
	}
	// The token may have been created a moment ago, and not be everywhere yet.
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	g, _, again := readGrants(limited, a.store, mvcc.ReadOptions{Token: token}, "")
	switch {
	case again == nil:
		return g.Asker()
	case mvcc.CodeOf(again) == mvcc.Denied, err == errGone, IsUnreachable(err):
		return nil, err
	case limited.Err() != nil:
		again = fmt.Errorf("no response within %v", time.Since(began).Round(100*time.Millisecond))
	}
	return nil, unconfirmed{&mvcc.Error{Code: mvcc.RetryLater, Text: fmt.Sprintf(
		"this agent does not know the ACL token, and cannot look it up at the leader: %v; try again", again)}, err}
}

// unconfirmed is a temporary error in place of a denial that may be outdated. Its text omits
// the denial, after which clients discard their token.
type unconfirmed struct{ temporary, denial error }

func (e unconfirmed) Error() string   { return e.temporary.Error() }
func (e unconfirmed) Unwrap() []error { return []error{e.temporary, e.denial} }

// Accessor returns the accessor ID of a token, or "" if this agent cannot find it. Unlike [Access.Asker],
// it does not ask the leader about an unknown token.
func (a *Access) Accessor(ctx context.Context, token string) string {
	if a.isRecovery(token) {
		return RecoveryAccessor
	}
	found, err := a.finder.find(ctx, token)
	// The down policy takes an unknown token for the anonymous one.
	if err != nil || (found.Accessor == acl.AnonymousAccessor && token != "" && token != string(acl.AnonymousSecret)) {
		return ""
	}
	return found.Accessor
}

func (a *Access) isRecovery(token string) bool {
	secret := a.recovery()
	return secret != "" && acl.Secret(secret).Equal(acl.Secret(token))
}

// AskerOf is Asker for the token with an accessor, for the owner of another one.
func (a *Access) AskerOf(ctx context.Context, token, accessor string) (*acl.Asker, error) {
	g, _, err := readGrants(ctx, a.store, mvcc.ReadOptions{Token: token}, accessor)
	if err != nil {
		return nil, err
	}
	return g.Asker()
}

// readGrants asks what a token grants.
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
