package forward

import (
	"context"
	"crypto/sha256"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// ownerKey identifies a token. The file has only its hash, so a loaded entry is neither served nor
// refreshed until a caller presents the secret.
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

// owner holds the entries of one token.
type owner struct {
	entries map[*entry]struct{}
	// grants is the entry with the token's permissions, or nil. It is followed as long as there are others,
	// so that a revocation also reaches the idle ones.
	grants *entry
	// accepted is the last generation that has accepted the token.
	accepted mvcc.Generation
	// presented is the time of the last discovery read through [Copies.ReadThrough].
	presented time.Time
	// watching is set while [Copies.watchHolds] runs.
	watching bool
}

// vouches reports whether other entries depend on this one for their token's permissions.
func (e *entry) vouches() bool { return e == e.owner.grants && len(e.owner.entries) > 1 }

// The following methods require the lock.

// claim activates the loaded entries of a token, and reports whether there were any.
func (c *Copies) claim(token string) bool {
	key := ownerKey{token: token}
	if c.file == nil || c.owners[key] != nil || c.ctx.Err() != nil {
		return false
	}
	o := c.owners[key.hash()]
	if o == nil {
		return false
	}
	if o.grants != nil && !o.grants.vouches() && c.expired(o.grants) {
		c.remove(o.grants, errEvicted)
		return false
	}
	key.token = strings.Clone(token)
	delete(c.owners, key.hash())
	c.owners[key] = o
	for e := range o.entries {
		delete(c.kept, e.key)
		e.key.ownerKey = key
		c.kept[e.key] = e
		go c.maintain(e)
	}
	return true
}

// checkOwner returns nil if an entry's token may still use it while no server resolves the token.
func (c *Copies) checkOwner(e *entry, followed bool) error {
	grants := e.owner.grants
	if !c.config.ACLs || e == grants { // package access applies the same rules to the permissions
		return nil
	}
	var granted *acl.Granted
	if grants != nil {
		granted, _ = grants.value.(*acl.Granted)
	}
	switch {
	case granted != nil && granted.ExpiresAt != 0 && c.config.Now().UnixNano() >= granted.ExpiresAt:
		return &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	case followed:
	case granted == nil && e.err != errUnknownToken, granted != nil && grants.suspect:
		return errAskServers
	case c.config.TokenTTL > 0 && e.age() > c.config.TokenTTL && (granted == nil || grants.age() > c.config.TokenTTL):
		return errAskServers
	}
	return nil
}

// awaitGrants releases the lock until a server has confirmed the permissions from the file, or has failed to. The
// token may have lost some while the agent was down, and no server filters held instances.
func (c *Copies) awaitGrants(ctx context.Context, o *owner) {
	for limit := time.After(fallbackDelay); o.grants != nil && o.grants.loaded && o.grants.err == nil && c.awaitRefresh(ctx, o.grants, limit); {
	}
}

// noteAccepted records that a server has returned a result for an entry, in place of previous.
func (c *Copies) noteAccepted(e *entry, previous answer) {
	o := e.owner
	if e.key.datacenter == "" && o.accepted != e.meta.Generation {
		o.accepted = e.meta.Generation
		for other := range o.entries {
			if other.err == errUnknownToken {
				other.interrupt()
			}
		}
	}
	switch {
	case o.grants == nil && c.config.ACLs && c.maxAge > 0 && !isNothing(e.value):
		q := new(acl.GrantsQuery)
		c.create(copyKey{query: queryKey(q), ownerKey: e.key.ownerKey}, q)
	case o.grants == e && previous.value != nil && !differ(previous.meta.Generation, e.meta.Generation) && !reflect.DeepEqual(previous.value, e.value):
		c.narrow(o, previous.value.(*acl.Granted), e.value.(*acl.Granted))
	}
}

// narrow applies a change of a token's permissions. A result with instances that it may no longer read is
// not served or saved until a server has replaced it, and such instances are no longer held.
func (c *Copies) narrow(o *owner, before, after *acl.Granted) {
	had, errBefore := before.Asker()
	has, errAfter := after.Asker()
	lost := func(r acl.Resource, name string) bool {
		return errBefore != nil || errAfter != nil || had.Check(r, name, acl.Read) == nil && has.Check(r, name, acl.Read) != nil
	}
	hidden := func(e health.Entry) bool {
		return e.Node != nil && lost(acl.Node, e.Node.Name) || e.Service != nil && lost(acl.Service, e.Service.Name)
	}
	for e := range o.entries {
		// The permissions in another datacenter can differ from these.
		if e.key.datacenter == "" && !isVolatile(e.value) && !slices.ContainsFunc(entriesOf(e.served().value), hidden) {
			continue
		}
		if e.distrust(); e.hold != nil {
			e.hold.items = slices.DeleteFunc(e.hold.items, func(i heldItem) bool { return hidden(i.Entry) })
			c.publishHold(e)
		}
	}
	c.file.saveNow()
}

// distrust makes an entry wait for a server.
func (e *entry) distrust() {
	e.current, e.suspect, e.err = false, true, nil
	e.interrupt()
}

// revoke removes a denied entry. Only the denial of its permissions shows that a token is invalid: a
// prepared query, for example, can be denied because of its own token.
func (c *Copies) revoke(e *entry, denial error) {
	o, saved := e.owner, e.value != nil || e.vouches()
	if e == o.grants {
		if saved {
			c.revoked.Put(e.key.hash(), revocation{denial, time.Now()}, 0)
		}
		for other := range o.entries {
			c.remove(other, denial)
		}
	} else if c.remove(e, denial); saved && o.grants != nil {
		o.grants.distrust()
	}
	if saved {
		c.file.saveNow()
	}
}

// revocation is the denial of a token that had entries.
type revocation struct {
	denial error
	at     time.Time
}

// readUnlessRevoked reads from the servers, but returns a denial if the one that responds may only have missed the
// token's revocation. A server that accepts the token with later data, as after a restore, ends that. It does not
// require the lock.
func (c *Copies) readUnlessRevoked(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	began := time.Now()
	value, meta, err := from.Read(ctx, o, q)
	if err != nil || o.Mode != mvcc.Stale || c.revoked.Len() == 0 || mvcc.IsRemote(o.Datacenter, c.config.Datacenter) {
		return value, meta, err
	}
	key := ownerKey{token: o.Token}.hash()
	if r, ok := c.revoked.Get(key); ok {
		if !meta.KnownLeader || began.Add(-meta.LastContact).Before(r.at) {
			return nil, meta, r.denial
		}
		c.revoked.Delete(key)
	}
	return value, meta, nil
}
