package access

import (
	"context"
	"errors"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Limits of the cache of compiled permissions.
const (
	maxAuthorizers     = 1024
	maxAuthorizerBytes = 32 << 20
)

// Down configures how a client agent resolves tokens while it cannot reach any server.
type Down struct {
	// Policy is "allow", "deny", "extend-cache" or "async-cache".
	Policy string
	// TTL is how long cached permissions stay valid under the policies "allow" and "deny".
	TTL time.Duration
	// Open is set if the default policy is "allow". With "extend-cache" and "async-cache", a token
	// that is not cached then has all permissions.
	Open bool
}

// Link is a client agent's link to its servers.
type Link interface {
	// PreferredRoundTrip returns the round-trip time to the server that is tried first, or zero.
	PreferredRoundTrip() time.Duration
}

// Client returns the Access of a client agent, which gets the permissions of tokens from its
// servers. kept must be a cache that keeps the results of stale reads up to date, and reports their
// age while no server can be reached. store is used for lookups at the leader. The memory of the
// compiled permissions is charged to pool.
func Client(pool *cache.Pool, node string, recovery func() string, store, kept Reader, link Link, down Down, now func() time.Time) *Access {
	c := client{kept, link, down, now, cache.Join(pool, cache.New[*acl.Granted, *acl.Authorizer](maxAuthorizers, maxAuthorizerBytes))}
	return newAccess(node, recovery, store, c)
}

type client struct {
	cached      Reader
	link        Link
	down        Down
	now         func() time.Time
	authorizers *cache.Cache[*acl.Granted, *acl.Authorizer]
}

func (c client) leaderTimeout() time.Duration {
	return max(lookupTimeout, 2*c.link.PreferredRoundTrip())
}

func (c client) find(ctx context.Context, token string) (*acl.Authorizer, error) {
	g, meta, err := readGrants(ctx, c.cached, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, "")
	switch {
	case isOutage(err):
		return c.applyDownPolicy()
	case err != nil:
		return nil, err
	case (!meta.KnownLeader || meta.LastContact > rpc.MaxLag) && meta.LastContact > c.down.TTL && !DownPolicyOf(c.down.Policy).ExtendsCache:
		return c.applyDownPolicy()
	case g.ExpiresAt != 0 && c.now().UnixNano() >= g.ExpiresAt:
		return nil, errGone
	}
	if a, ok := cache.Get(c.authorizers, g); ok {
		return a, nil
	}
	a, err := g.Authorizer()
	if err == nil {
		cache.Put(c.authorizers, g, a, a.Size())
	}
	return a, err
}

// isOutage reports whether err means that no server is available. Only such an error activates the
// down policy; after any other, the request fails.
func isOutage(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.NoLeader, mvcc.NotReady, mvcc.ShuttingDown:
		return true
	}
	return false
}

// applyDownPolicy decides about a token that has no usable cached permissions while no server can
// be reached. It returns either the anonymous identity with all permissions, or a denial.
func (c client) applyDownPolicy() (*acl.Authorizer, error) {
	if p := DownPolicyOf(c.down.Policy); p.Allows || (p.ExtendsCache && c.down.Open) {
		return &acl.Authorizer{Accessor: acl.AnonymousAccessor, Permissions: acl.Compile(nil, true)}, nil
	}
	return nil, unresolved{&mvcc.Error{Code: mvcc.Denied, Text: textUnreachable + ", and acl.down_policy is \"" + c.down.Policy + "\""}}
}

// unresolved is a denial by the down policy. It also matches [mvcc.NoLeader], which tells a front end that the token may be valid.
type unresolved struct{ denial error }

func (e unresolved) Error() string   { return e.denial.Error() }
func (e unresolved) Unwrap() []error { return []error{e.denial, &mvcc.Error{Code: mvcc.NoLeader}} }

const textUnreachable = "Permission denied: no server can be reached to resolve the token"

// IsUnreachable reports whether a token was denied only because no server could resolve it.
func IsUnreachable(err error) bool {
	_, ok := errors.AsType[unresolved](err)
	return ok
}
