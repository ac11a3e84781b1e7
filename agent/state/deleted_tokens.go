package state

import (
	"hash/maphash"
	"slices"
	"sync"

	"github.com/muster-sd/muster/catalog/acl"
)

// deletedTokens remembers hashes of the secrets of recently deleted ACL tokens; see
// [Machine.TokenDeleted]. It is not part of the replicated state. It therefore survives a snapshot
// restore, but contains only the deletions that this server has applied since it started.
type deletedTokens struct {
	seed maphash.Seed

	mu     sync.Mutex
	hashes []uint64 // the oldest first
}

// note records the tokens that a transaction deletes, and removes the records of tokens that it
// creates again.
func (d *deletedTokens) note(tx *Txn) {
	if !slices.ContainsFunc(tx.opened, func(o openTable) bool { return o.spec == aclTable }) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range tx.journal.Changes() {
		before, _ := c.Before.(*acl.Token)
		after, _ := c.After.(*acl.Token)
		switch {
		case before == nil && after != nil:
			created := d.hash(after.Secret)
			d.hashes = slices.DeleteFunc(d.hashes, func(h uint64) bool { return h == created })
		case before != nil && after == nil && !before.Expired(tx.at*1e6): // agents reject expired tokens by themselves
			d.hashes = append(d.hashes[max(len(d.hashes)+1-maxDeletedTokens, 0):], d.hash(before.Secret))
		}
	}
}

func (d *deletedTokens) hash(secret acl.Secret) uint64 { return maphash.String(d.seed, string(secret)) }

// TokenDeleted reports whether this server knows that a token is missing because it was deleted, and not because
// of a restore or a loss of data.
func (m *Machine) TokenDeleted(secret string) bool {
	if token, _ := m.View().ACL.Token(&acl.TokenQuery{Secret: acl.Secret(secret)}, nil); token != nil {
		return false
	}
	d := &m.deleted
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.hashes, d.hash(acl.Secret(secret)))
}

// DeletedTokens returns a function that reports whether this server had applied the deletion of a
// token when DeletedTokens was called. Unlike [Machine.TokenDeleted], the function also returns true
// for a token that a restore has revived since its deletion.
func (m *Machine) DeletedTokens() func(acl.Secret) bool {
	d := &m.deleted
	d.mu.Lock()
	defer d.mu.Unlock()
	hashes := make(map[uint64]bool, len(d.hashes))
	for _, h := range d.hashes {
		hashes[h] = true
	}
	return func(secret acl.Secret) bool { return hashes[d.hash(secret)] }
}
