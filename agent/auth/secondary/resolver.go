package secondary

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/auth/access"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// downAccessor is the accessor ID that is reported for a token that cannot be resolved because the
// primary is down. Clients compare it, so it must not change.
const downAccessor = "primary-dc-down"

// Resolver resolves the tokens that are missing from this server's state, by asking the primary
// datacenter or by waiting for replication. It implements enforce.Primary.
type Resolver struct {
	*Config
	life     context.Context
	allowAll *acl.Authorizer
	catchUps coalesce.Group[struct{}]

	mu       sync.Mutex
	cached   *cache.Cache[tokenKey, *entry]
	lookups  map[tokenKey]*lookup
	writes   uint64    // number of ACL writes that this server has forwarded
	timedOut time.Time // when a request to the primary last timed out
}

// tokenKey is the hash of a token's secret. Using the secret itself as a map key could leak it
// through the timing of lookups.
type tokenKey [sha256.Size]byte

// entry is a token that the primary has resolved.
type entry struct {
	authorizer  *acl.Authorizer
	resolved    *acl.Resolved
	requestedAt time.Time
	version     version
	failed      bool // whether a refresh has failed; guarded by the resolver's lock
}

// version changes whenever this server learns that permissions may have changed. A cached token
// from another version must be refreshed.
type version struct{ rules, writes uint64 }

// lookup is a request to the primary, shared by all callers with the same token.
type lookup struct {
	started    time.Time
	done       chan struct{}
	authorizer *acl.Authorizer
	err        error
}

// NewResolver returns a Resolver whose requests end with ctx.
func NewResolver(ctx context.Context, c *Config) *Resolver {
	// Do not add this cache to the shared memory pool. The pool could evict tokens while the
	// primary is down, and they could not be fetched again.
	bytes := min(maxCachedBytes, c.Caches.Capacity()/2)
	r := &Resolver{
		Config: c, life: ctx, allowAll: &acl.Authorizer{Accessor: downAccessor, Permissions: acl.Compile(nil, true)},
		cached: cache.New[tokenKey, *entry](maxCached, int(bytes)), lookups: map[tokenKey]*lookup{},
	}
	r.catchUps.Ask = r.syncWithLeader
	return r
}

// Resolves reports whether a token must be resolved by the primary datacenter, instead of being
// looked up in the local ACL table t.
func (r *Resolver) Resolves(t *acl.Table, token string) bool {
	return r.resolvesRemotely(t) && !t.IsLocal(acl.Secret(token))
}

// Resolve returns the permissions of a global token from the cache or the primary. The down policy
// applies if the primary is unavailable. With extend-cache and async-cache, a token that is not
// cached is then rejected even if the default policy is allow, because the token may have rules
// that deny access.
func (r *Resolver) Resolve(token string) (*acl.Authorizer, error) {
	a, err := r.find(token)
	if err == nil && r.expired(a) {
		return nil, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	}
	return a, err
}

func (r *Resolver) find(token string) (*acl.Authorizer, error) {
	old, pending := r.refresh(token)
	if pending == nil {
		return old.authorizer, nil
	}
	extend := old != nil && r.down().ExtendsCache
	if extend {
		if r.down().Async || r.recentlyTimedOut() {
			return old.authorizer, nil
		}
		select {
		case <-pending.done:
		case <-time.After(catchUpTimeout - time.Since(pending.started)):
			return old.authorizer, nil
		}
	}
	<-pending.done
	switch err := pending.err; {
	case err == nil || mvcc.CodeOf(err) == mvcc.Denied:
		return pending.authorizer, err
	case extend:
		return old.authorizer, nil
	case !unavailable(err):
		return nil, err
	case r.down().Allows && r.Machine.View().ACL.Source().Cluster != "":
		// Allow everything only if this datacenter has replicated from the primary before. A
		// primary that was never reached is probably misconfigured rather than down.
		return r.allowAll, nil
	}
	return nil, acl.UnresolvedError{Denial: &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf(
		"Permission denied: token with AccessorID '%s' lacks permission: %v", downAccessor, r.remoteError(pending.err))}}
}

// Cached returns the permissions that Resolve last returned for a token if they are still usable,
// and otherwise nil. It never blocks. It starts a background refresh when the TTL has passed, so
// callers must call it regularly to keep the entry usable. The pings of a ZooKeeper client do that
// for its token.
func (r *Resolver) Cached(token string) *acl.Authorizer {
	e, _ := r.refresh(token)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case e == nil || r.expired(e.authorizer):
		return nil
	case e.failed && r.down().ExtendsCache, !e.failed && time.Since(e.requestedAt) < r.TokenTTL+refreshGrace:
		return e.authorizer
	}
	return nil
}

func (r *Resolver) down() access.DownPolicy { return access.DownPolicyOf(r.DownPolicy) }

func (r *Resolver) expired(a *acl.Authorizer) bool {
	return a.ExpiresAt != 0 && r.Enforcer.Clock.Now().UnixNano() >= a.ExpiresAt
}

// refresh returns the cache entry of a token, or nil. If there is no entry or it is stale, refresh
// also returns the lookup at the primary that will replace it, and starts that lookup if necessary.
func (r *Resolver) refresh(token string) (*entry, *lookup) {
	key := tokenKey(sha256.Sum256([]byte(token)))
	r.mu.Lock()
	defer r.mu.Unlock()
	now := version{r.Machine.View().ACL.RulesIndex(), r.writes}
	old, _ := cache.Get(r.cached, key)
	if old != nil && old.version == now && time.Since(old.requestedAt) < r.TokenTTL {
		return old, nil
	}
	if l := r.lookups[key]; l != nil {
		return old, l
	}
	l := &lookup{started: time.Now(), done: make(chan struct{})}
	// Tokens that are already cached are exempt from the limit, so that a flood of unknown secrets
	// cannot delay a revocation.
	if old == nil && len(r.lookups) >= maxLookups {
		l.err = &mvcc.Error{Code: mvcc.RetryElsewhere, Text: fmt.Sprintf("too many tokens are being resolved at the primary datacenter: the limit is %d", maxLookups)}
		close(l.done)
		return nil, l
	}
	r.lookups[key] = l
	go func() {
		next := &entry{requestedAt: l.started, version: now}
		l.err = r.fetch(token, old, next)
		l.authorizer = next.authorizer
		r.store(key, old, next, l.err)
		close(l.done)
	}()
	return old, l
}

// fetch resolves a token at the primary, and stores its permissions in next. If they are the same
// as in old, it reuses the compiled permissions of old.
func (r *Resolver) fetch(token string, old, next *entry) (err error) {
	ctx, cancel := context.WithTimeout(r.life, resolveTimeout)
	defer cancel()
	next.resolved, _, err = r.resolve(ctx, mvcc.ReadOptions{Token: token}, "")
	switch {
	case err != nil && ctx.Err() == context.DeadlineExceeded:
		r.noteTimeout()
		return &mvcc.Error{Code: mvcc.Unreachable, Text: fmt.Sprintf("no response within %v", resolveTimeout)}
	case err != nil:
		return err
	case old != nil && samePermissions(*old.resolved, *next.resolved):
		next.authorizer = old.authorizer
		return nil
	}
	if next.authorizer, err = next.resolved.Authorizer(r.Open); err != nil {
		return err
	}
	// The token has these permissions now, even if the primary reports no time or its clock is ahead.
	now := r.Enforcer.Clock.Now().UnixMilli()
	next.authorizer.UnchangedSince = min(cmp.Or(next.resolved.UnchangedSince, now), now)
	return nil
}

// samePermissions compares two responses of the primary. It ignores UnchangedSince, which advances
// whenever the primary discards the oldest part of its history.
func samePermissions(a, b acl.Resolved) bool {
	a.UnchangedSince = b.UnchangedSince
	return reflect.DeepEqual(a, b)
}

// store records the result of a lookup in the cache. Denials are not cached, so that unknown
// secrets cannot evict valid tokens, and a token works as soon as it is created.
func (r *Resolver) store(key tokenKey, old, next *entry, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lookups, key)
	switch {
	case err == nil:
		cache.Put(r.cached, key, next, 2*next.authorizer.Size()) // twice, because the rules are also kept as text
	case mvcc.CodeOf(err) == mvcc.Denied:
		cache.Delete(r.cached, key)
	case old != nil:
		old.failed = true
	}
}

// invalidate makes all cached tokens stale, so that each is resolved at the primary again when it
// is next used.
func (r *Resolver) invalidate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes++
}

func (r *Resolver) noteTimeout() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timedOut = time.Now()
}

// recentlyTimedOut reports whether a request to the primary has timed out within the last
// retryInterval. Callers then skip their wait, so that a request that is authorized several times
// does not wait for an unresponsive primary each time.
func (r *Resolver) recentlyTimedOut() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.timedOut) < retryInterval
}

// CatchUp returns the newest view of the state. If the token is not in the view, CatchUp first
// waits briefly for a round of replication, because the token may be new. Concurrent callers share
// one round.
func (r *Resolver) CatchUp(token string) *state.View {
	v := r.Machine.View()
	known, _ := v.ACL.Token(&acl.TokenQuery{Secret: acl.Secret(token)}, nil)
	if known != nil || Independent(v.ACL) || r.recentlyTimedOut() {
		return v
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.life, catchUpTimeout)
	defer cancel()
	_, _ = r.catchUps.Do(ctx) // after a failure the token remains unknown
	if time.Since(began) >= catchUpTimeout {
		r.noteTimeout()
	}
	return r.Machine.View()
}

// syncWithLeader asks this datacenter's leader to run a round of replication, and waits until this
// server has applied the result.
func (r *Resolver) syncWithLeader(context.Context) (struct{}, error) {
	ctx, cancel := context.WithTimeout(r.life, catchUpTimeout)
	defer cancel()
	_, err := r.Local.Apply(ctx, mvcc.WriteOptions{}, &acl.SyncReplication{})
	if err == nil {
		_, _, err = r.Local.View(ctx, mvcc.ReadOptions{})
	}
	return struct{}{}, err
}
