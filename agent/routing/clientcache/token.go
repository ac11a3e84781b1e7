package clientcache

import (
	"context"
	"crypto/sha256"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ownerKey identifies a token by its secret or, if hashed is set, by the hash of its secret. The
// cache file stores only hashes, so an entry from the file is neither served nor refreshed until a
// caller presents the secret.
type ownerKey struct {
	token  string
	hashed bool
}

func (k ownerKey) hash() ownerKey {
	if k.hashed {
		return k
	}
	sum := sha256.Sum256([]byte(k.token))
	return ownerKey{string(sum[:]), true}
}

// owner holds the cache entries that belong to one ACL token, and what the cache knows about that
// token.
type owner struct {
	entries map[*entry]struct{}
	// grants is the entry with the token's permissions, or nil. A blocking query keeps that entry
	// up to date for as long as the token has other entries. The cache thus learns of a revocation
	// even if all other entries are idle, and can remove them.
	grants *entry
	// accepted identifies the last version of the servers' state in which they accepted the token.
	// Until the token's permissions have arrived, the cache knows no index at which the token
	// certainly existed, and accepted.inexact is set. A denial after a snapshot restore then does
	// not count as a revocation, because the snapshot may be older than the token.
	accepted origin
	// heldUntil is the time until which the cache serves the token's results although the servers
	// do not know the token. It is zero while the servers accept the token. undone is set if the
	// token was removed by a snapshot restore into the running cluster, which the operator may have
	// intended.
	heldUntil time.Time
	undone    bool
	// presented is when a client last used the token for a discovery read through
	// [Cache.ReadThrough].
	presented time.Time
	// watching is set while [Cache.watchHolds] runs.
	watching bool
}

// isNeededGrants reports whether e is the entry with its token's permissions, and the token has
// other entries that depend on it.
func (e *entry) isNeededGrants() bool { return e == e.owner.grants && len(e.owner.entries) > 1 }

// claim activates the entries that were loaded from the cache file for the hash of token, now that
// a caller has presented the secret. It reports whether there were any.
func (t *table) claim(token string) bool {
	key := ownerKey{token: token}
	if t.file == nil || t.owners[key] != nil {
		return false
	}
	o := t.owners[key.hash()]
	if o == nil {
		return false
	}
	if o.grants != nil && !o.grants.isNeededGrants() && t.expired(o.grants) {
		t.remove(o.grants, errEvicted)
		return false
	}
	key.token = strings.Clone(token)
	delete(t.owners, key.hash())
	t.owners[key] = o
	for e := range o.entries {
		delete(t.entries, e.key)
		e.key.ownerKey = key
		t.entries[e.key] = e
		t.start(e)
		if t.release(e, heldItem.isOver); e.hold != nil {
			t.watchHold(e)
		}
	}
	return true
}

// checkOwner returns nil if an entry's token may still read the cached result while no server can
// resolve the token. If the outage began before the cache had fetched the token's permissions, it
// allows only the DNS results that blocking queries were keeping up to date, for which followed is
// true.
func (t *table) checkOwner(e *entry, followed bool) error {
	grants := e.owner.grants
	if e == grants && e.owner.undone {
		return errUndoneToken
	}
	if !t.config.ACLs || e == grants { // for permissions, package access applies these rules
		return nil
	}
	var granted *acl.Granted
	if grants != nil {
		granted, _ = grants.value.(*acl.Granted)
	}
	switch {
	case granted != nil && granted.ExpiresAt != 0 && t.config.Clock.Now().UnixNano() >= granted.ExpiresAt:
		return &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	case followed:
	case granted == nil && e.owner.heldUntil.IsZero(), granted != nil && grants.suspect:
		return errAskServers
	case t.config.TokenTTL > 0 && e.age() > t.config.TokenTTL && (granted == nil || grants.age() > t.config.TokenTTL):
		return errAskServers
	}
	return nil
}

// awaitGrants waits until a server has confirmed the token's permissions from the cache file, or
// that refresh has failed. It waits at most for fallbackDelay, and unlocks c.mu meanwhile.
//
// The token may have lost permissions while the agent was down. The servers cannot filter the
// instances that the cache adds to their results, so the cache needs the current permissions to do
// that itself.
func (c *Cache) awaitGrants(ctx context.Context, o *owner) {
	for limit := time.After(fallbackDelay); o.grants != nil && o.grants.loaded && o.grants.err == nil && c.awaitRefresh(ctx, o.grants, limit); {
	}
}

// noteAccepted records that the servers have accepted an entry's token, as their result for the
// entry shows. If the servers had lost the token before, noteAccepted makes the token's other
// entries refresh at once.
func (t *table) noteAccepted(e *entry) {
	o := e.owner
	if e.served().isWorthKeeping() {
		t.followGrants(e)
	}
	if e.key.datacenter != "" {
		return
	}
	if e == o.grants {
		o.accepted.advance(e.tokenOrigin())
	} else {
		o.accepted.advance(epochOf(e.meta))
	}
	if o.heldUntil.IsZero() {
		return
	}
	o.heldUntil, o.undone = time.Time{}, false
	t.file.saveSoon()
	for other := range o.entries {
		if isMissingToken(other.err) {
			other.interrupt()
		}
	}
}

// followGrants makes the cache watch the permissions of e's token, by adding a cache entry for them
// unless one exists.
func (t *table) followGrants(e *entry) {
	if e.owner.grants == nil && t.config.ACLs && t.maxAge > 0 {
		q := new(acl.GrantsQuery)
		t.create(entryKey{query: queryKey(q), ownerKey: e.key.ownerKey}, q)
	}
}

// applyPermissionChange handles a change of a token's permissions. A cached result with instances
// that the token may no longer read is neither served nor saved until a server has replaced it. The
// cache also stops adding such instances to results after a loss of data.
func (t *table) applyPermissionChange(o *owner, before, after *acl.Granted) {
	redated := *before
	redated.Since = after.Since
	if reflect.DeepEqual(&redated, after) {
		return
	}
	had, errBefore := before.Authorizer()
	has, errAfter := after.Authorizer()
	withdrawn := func(r acl.Resource, name string) bool {
		return errBefore != nil || errAfter != nil || (had.Check(r, name, acl.Read) == nil && has.Check(r, name, acl.Read) != nil)
	}
	hidden := func(e health.Entry) bool {
		return (e.Node != nil && withdrawn(acl.Node, e.Node.Name)) || (e.Service != nil && withdrawn(acl.Service, e.Service.Name))
	}
	for e := range o.entries {
		t.release(e, func(i heldItem) bool { return hidden(i.Entry) })
		// Keep a result of this datacenter if the token may still read all of it. Results from
		// other datacenters are always refreshed, because the token's permissions can differ there.
		if e.key.datacenter == "" && !isVolatile(e.value) && !slices.ContainsFunc(entriesOf(e.served().value), hidden) {
			continue
		}
		e.markSuspect()
	}
	t.file.saveNow()
}

// markSuspect keeps an entry's result from being served until a server has confirmed it, and starts
// that refresh.
func (e *entry) markSuspect() {
	e.suspect = true
	e.fail(nil)
	e.interrupt()
}

// deny handles the servers' denial of an entry's query, and returns the error for the entry's
// readers. If the token was revoked, the entry is removed. If the servers may only have lost the
// token, the cache keeps serving the entry's instances.
func (t *table) deny(e *entry, denial outcome) error {
	o := e.owner
	if e.key.datacenter != "" || (e.value == nil && e != o.grants) || !o.accepted.generation.Known || t.maxAge == 0 {
		return t.revoke(e, denial.err)
	}
	if !denial.meta.KnownLeader && differ(denial.meta.Generation, o.accepted.generation) {
		// The server has no leader, and its generation may be older than the one in which the token
		// was accepted. Its denial therefore does not show that the token was revoked.
		return errUnknownToken
	}
	since, err := t.lostAt, errUnknownToken
	switch relate(denial.meta, o.accepted) {
	case lost:
	case restored:
		if since, err = t.restoredAt, errUndoneToken; !o.undone {
			o.undone = true
			t.file.saveNow()
		}
	default:
		return t.revoke(e, denial.err)
	}
	if o.heldUntil.IsZero() {
		o.heldUntil = since.Add(holdLimit)
	}
	if time.Until(o.heldUntil) <= 0 {
		return t.revoke(e, denial.err)
	}
	if e.fail(err); e.phase == interrupted {
		e.phase = due // the ACL down policy applies from now on
	}
	if e != o.grants {
		t.followGrants(e)
		t.holdWhole(e)
	}
	return err
}

var (
	errUnknownToken = &mvcc.Error{Code: mvcc.Incomplete, Text: "the servers have lost data, and do not know this token: restore a snapshot that has it, or replace it"}
	errUndoneToken  = &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
)

// isMissingToken reports whether an entry's error means that the servers have lost its token, or
// that a snapshot restore has removed it.
func isMissingToken(err error) bool { return err == errUnknownToken || err == errUndoneToken }

// revoke removes an entry whose query was denied, and returns the denial. If the entry is the one
// with the token's permissions, the token is invalid, and all of its entries are removed. Other
// denials do not prove that: a prepared query, for example, can be denied because of the token that
// is stored in it.
func (t *table) revoke(e *entry, denial error) error {
	o, saved := e.owner, e.value != nil || e.isNeededGrants()
	if e == o.grants {
		if saved {
			cache.Put(t.revoked, e.key.hash(), revocation{denial, time.Now()}, 0)
		}
		for other := range o.entries {
			t.remove(other, denial)
		}
	} else if t.remove(e, denial); saved && o.grants != nil {
		o.grants.markSuspect()
	}
	if saved {
		t.file.saveNow()
	}
	return denial
}

// revocation records the denial of a revoked token that had entries, and the time at which the
// cache saw it.
type revocation struct {
	denial error
	at     time.Time
}

// readUnlessRevoked reads from the servers, but does not let a lagging server make a revoked token
// valid again. If the cache has seen the token's revocation, and the responding server may have
// missed it, the earlier denial is returned.
//
// The cache forgets the revocation once a server with newer data accepts the token, as happens
// after a snapshot restore. The caller need not hold c.mu.
func (c *Cache) readUnlessRevoked(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	began := time.Now()
	value, meta, err := from.Read(ctx, o, q)
	if err != nil || o.Mode != mvcc.Stale || cache.Len(c.revoked) == 0 || mvcc.IsRemote(o.Datacenter, c.config.Datacenter) {
		return value, meta, err
	}
	key := ownerKey{token: o.Token}.hash()
	if r, ok := cache.Get(c.revoked, key); ok {
		if !meta.KnownLeader || began.Add(-meta.LastContact).Before(r.at) {
			return nil, meta, r.denial
		}
		cache.Delete(c.revoked, key)
	}
	return value, meta, nil
}
