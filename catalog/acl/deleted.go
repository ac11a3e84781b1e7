package acl

import (
	"encoding/binary"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// DeletedToken is a row that records the deletion of a token, so that a restore of an older snapshot
// does not make the token valid again. Creating a token with the same secret removes the row.
type DeletedToken struct {
	// Digest is the SHA-256 of the token's secret.
	Digest []byte `codec:"Digest"`
	// Rank and Index decide which rows remain when the table is full: those with the highest rank,
	// and among them the newest.
	Rank  Rank   `codec:"Rank"`
	Index uint64 `codec:"Index"`
}

// Rank says how important the record of a token's deletion is.
type Rank uint8

// The ranks are stored, and must not change.
const (
	// RankLogin is for a token from a login. Applications delete such tokens all the time.
	RankLogin Rank = iota
	// RankOther is for a token that has neither of the other ranks.
	RankOther
	// RankManagement is for a token that is linked to the global-management policy.
	RankManagement
)

func (t *Token) rank() Rank {
	switch {
	case t.AuthMethod != "":
		return RankLogin
	case hasLink(t.Grants.Policies, GlobalManagement):
		return RankManagement
	}
	return RankOther
}

// orderKey sorts the rows in the order in which a full table drops them.
func (d *DeletedToken) orderKey() string {
	return string(append(binary.BigEndian.AppendUint64([]byte{byte(d.Rank)}, d.Index), d.Digest...))
}

// Deletion returns the record of the deletion of the token with a secret, or nil. For a node token,
// it returns the record of the join token.
func (t *Table) Deletion(s Secret) *DeletedToken {
	d, ok := t.deleted.Get(secretKey(s), nil)
	if join, node := s.NodeTokenParts(); !ok && node != "" {
		for _, d := range t.deleted.Prefix(join, nil) {
			return d
		}
	}
	return d
}

// HasDeletions reports whether the table records the deletion of any token.
func (t *Table) HasDeletions() bool { return t.deleted.Len() > 0 }

// HasUnexpired reports whether one of the accessors belongs to a token that is valid at the time now.
func (t *Table) HasUnexpired(now int64, accessors ...string) bool {
	return slices.ContainsFunc(accessors, func(accessor string) bool {
		token, ok := t.tokens.Get(accessor, nil)
		return ok && !token.Expired(now)
	})
}

// RecordDeletions updates the records for the tokens that the changes of one command create,
// replace or delete. now is the command's time in Unix nanoseconds. An expired token gets no record,
// because it is invalid in every snapshot.
func (x *Txn) RecordDeletions(changes []mvcc.Change, now int64) {
	for _, c := range changes {
		if t, ok := c.After.(*Token); ok {
			x.putDeletion(secretKey(t.Secret), nil)
		}
	}
	for _, c := range changes {
		t, ok := c.Before.(*Token)
		if !ok || t.Expired(now) {
			continue
		}
		key := secretKey(t.Secret)
		if _, exists := x.secrets.Get(key); !exists {
			x.putDeletion(key, &DeletedToken{Digest: []byte(key), Rank: t.rank(), Index: x.index})
		}
	}
	for range x.deleted.Peek().Len() - maxDeletedTokens {
		first, _ := x.deletionOrder.First("")
		x.putDeletion(string(first.Digest), nil)
	}
}

// putDeletion writes the record with a digest, or deletes it if d is nil.
func (x *Txn) putDeletion(digest string, d *DeletedToken) {
	if old, ok := x.deleted.Delete(digest); ok {
		x.deletionOrder.Delete(old.orderKey())
	}
	if d != nil {
		x.deleted.Set(digest, d)
		x.deletionOrder.Set(d.orderKey(), d)
	}
}

// DropDeletions removes all records.
func (x *Txn) DropDeletions() {
	for _, p := range x.deleted.Prefix("") {
		x.putDeletion(p.Key, nil)
	}
}

// InheritDeletions copies the records of current into a transaction on a snapshot. If the snapshot
// has a token that current has deleted, revive decides whether the token or the record remains. The
// result reports whether it has removed a token of [RankManagement] that is valid at the time now.
func (x *Txn) InheritDeletions(current *Table, revive bool, now int64) (removesManager bool) {
	for digest, d := range current.deleted.Prefix("", nil) {
		t, exists := x.secrets.Get(digest)
		if exists && revive {
			continue
		}
		if exists {
			x.putToken(t.Accessor, nil)
			removesManager = removesManager || (d.Rank == RankManagement && !t.Expired(now))
		}
		x.putDeletion(digest, d)
	}
	return removesManager
}
