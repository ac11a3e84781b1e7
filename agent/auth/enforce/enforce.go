// Package enforce enforces ACLs on the replicated state, using the tokens, policies and roles
// in that state.
//
// Each query and command has one rule in rules.go. An operation without a rule is rejected, and
// fails TestEveryOperationHasARule.
package enforce

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"weak"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/acl/login"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Config configures ACL enforcement.
type Config struct {
	acl.Scope
	// ListKeys makes listing keys require the permission key:list on the prefix.
	ListKeys bool
	// Clock decides whether a token has expired.
	Clock wallclock.Clock
	// Ask sends requests to identity providers, to verify the credentials of logins.
	Ask login.Ask
	// Primary resolves tokens in the primary datacenter. It is nil unless this is a secondary
	// datacenter.
	Primary Primary
	// Caches is the memory that the agent's caches share.
	Caches *cache.Pool
}

// Enforcer authorizes queries and commands. It is safe for concurrent use.
type Enforcer struct {
	Config
	// rules is [allRules]. The rule for change streams looks up other rules here, because naming
	// that variable would be an initialization cycle.
	rules ruleTable

	mu      sync.Mutex
	callers *cache.Cache[[sha256.Size]byte, *caller]
	waiting map[*caller]bool // callers with blocking queries
}

// New returns an Enforcer with an empty cache.
func New(c Config) *Enforcer {
	return &Enforcer{Config: c, rules: allRules, callers: cache.Join(c.Caches, cache.New[[sha256.Size]byte, *caller](maxCallers, maxCallerBytes)), waiting: map[*caller]bool{}}
}

// caller is a valid token with its compiled permissions.
type caller struct {
	*acl.Authorizer
	// seesNodes and the other flags are set if the caller may read every resource of that kind.
	seesNodes, seesServices, seesKeys, seesSessions bool

	fingerprint func() string // cached result of fingerprintOf; see [health.Changed]
	visibility  func() string // cached result of [Visibility]
	secret      acl.Secret

	// Enforcer.mu guards the fields below.
	// table is the ACL table against which the permissions were last validated. The pointer is
	// weak, so that idle callers do not keep old tables in memory.
	table           weak.Pointer[acl.Table]
	blockingQueries int           // number of blocking queries
	changed         chan struct{} // see [Enforcer.Follow]
	revoked         bool          // whether changed has been closed
}

// valid reports whether the caller's compiled permissions are still correct in v, and its token has
// not expired at now. Enforcer.mu must be held.
func (a *caller) valid(v *state.View, now int64) bool {
	if a.ExpiresAt != 0 && now >= a.ExpiresAt {
		return false
	}
	if a.table.Value() != v.ACL {
		if !v.ACL.Made(a.Authorizer) {
			return false
		}
		a.table = weak.Make(v.ACL)
	}
	return true
}

// caller resolves a token to its permissions. In a secondary datacenter, it may block on a request
// to the primary datacenter.
func (r *Enforcer) caller(v *state.View, token string) (*caller, error) {
	if r.Primary != nil {
		return r.callerInSecondary(v, token)
	}
	return r.storedCaller(v, token)
}

// storedCaller resolves a token in v. The result is cached until the token, or one of its policies
// or roles, changes.
func (r *Enforcer) storedCaller(v *state.View, token string) (*caller, error) {
	now := r.Clock.Now().UnixNano()
	key := callerKey(token)
	r.mu.Lock()
	defer r.mu.Unlock()
	if a, ok := cache.Get(r.callers, key); ok && a.valid(v, now) {
		return a, nil
	}
	found, err := v.ACL.Authorizer(acl.Secret(token), now, r.Scope)
	if err != nil {
		return nil, err
	}
	a := newCaller(found, token)
	a.table = weak.Make(v.ACL)
	cache.Put(r.callers, key, a, found.Size())
	return a, nil
}

// callerKey hashes a token, because a lookup by the secret itself would leak it through timing.
func callerKey(token string) [sha256.Size]byte { return sha256.Sum256([]byte(token)) }

func newCaller(found *acl.Authorizer, token string) *caller {
	all := func(r acl.Resource) bool { return found.DecideBelow(r, "", acl.Read).Allowed }
	a := &caller{Authorizer: found, secret: acl.Secret(strings.Clone(token)), seesNodes: all(acl.Node), seesServices: all(acl.Service), seesKeys: all(acl.Key), seesSessions: all(acl.Session)}
	a.fingerprint = sync.OnceValue(func() string { return fingerprintOf(found) })
	a.visibility = sync.OnceValue(func() string { return Visibility(found) })
	return a
}

// noRule returns the error for an operation without an ACL rule.
func noRule(what any) error {
	return &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("no ACL rule is defined for %T", what)}
}
