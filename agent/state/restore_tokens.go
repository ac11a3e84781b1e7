package state

import (
	"encoding/hex"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
)

// Owns reports whether a snapshot was taken in v's cluster, or in the cluster from whose data v's
// cluster was recovered.
func (v *View) Owns(snapshot *View) bool {
	id := snapshot.Cluster()
	return id != ClusterID{} && (id == v.Cluster() || hex.EncodeToString(id[:]) == v.Predecessor())
}

// TokenEdits lists the ACL tokens in which the result of [View.OmittingTokens] differs from the
// snapshot.
type TokenEdits struct {
	// Omitted are the snapshot's tokens that the cluster has deleted.
	Omitted []*acl.Token
	// Kept are the current management tokens that were added.
	Kept []*acl.Token
}

// OmittingTokens returns the snapshot v without the ACL tokens that have been deleted on the way to
// the state current. If it omits a management token of the datacenter, it adds the current
// management tokens, so that the operator is not locked out. It returns a snapshot of another
// cluster unchanged. now is the current time in Unix nanoseconds.
//
// A token that current lacks was not necessarily deleted. An earlier restore, a recovery or a backup
// of the servers' disks may have undone its creation. The token counts as deleted only if current
// certainly descends from a state that had the token, or if deleted returns true for its secret; see
// [Machine.DeletedTokens]. commandAt returns the command at an index of current's Raft log, or nil.
//
// The leader calls OmittingTokens before it writes the snapshot to the log. The rules are therefore
// not part of any command, and servers of earlier releases restore the same state.
func (v *View) OmittingTokens(
	current *View, commandAt func(index uint64) []byte, deleted func(acl.Secret) bool, datacenter string, now int64,
) (*View, TokenEdits) {
	var edits TokenEdits
	if !current.Owns(v) {
		return v, edits
	}
	had := current.hadToken(v, commandAt)
	for _, t := range v.ACL.MissingFrom(current.ACL, now) {
		if had(t) || deleted(t.Secret) {
			edits.Omitted = append(edits.Omitted, t)
		}
	}
	if len(edits.Omitted) == 0 {
		return v, edits
	}
	if slices.ContainsFunc(edits.Omitted, func(t *acl.Token) bool { return v.ACL.Manages(t, datacenter) }) {
		edits.Kept = current.ACL.ManagersFor(v.ACL, datacenter, now)
	}
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	for _, t := range edits.Omitted {
		tx.ACL().Load(t, nil)
	}
	for _, t := range edits.Kept {
		tx.ACL().Put(t)
	}
	return tx.commit(), edits
}

// hadToken returns a function that reports whether v certainly descends from a state that had a
// given token of a snapshot of v's own cluster.
//
// The indexes alone cannot show that. Servers whose disks were reverted keep their cluster ID, and
// use the lost indexes again. The proof is therefore a write that both histories contain, and that
// is not older than the token: the snapshot's last command, or the creation of another token.
func (v *View) hadToken(snapshot *View, commandAt func(index uint64) []byte) func(*acl.Token) bool {
	limit := v.lineageLimit(snapshot)
	// A state has the time of its last command, unless an earlier command had a later time.
	if e, _, err := Decode(commandAt(v.LogIndex(snapshot.Index))); err == nil && e.At == snapshot.At {
		return func(t *acl.Token) bool { return t.CreateIndex <= limit }
	}
	return snapshot.ACL.PrecedesCommonToken(v.ACL, limit)
}

// lineageLimit returns the highest index up to which v can have applied the writes that led to a
// snapshot of its own, given the restores and recoveries since. It returns zero if more than one
// of them lies between the two states.
func (v *View) lineageLimit(snapshot *View) uint64 {
	b, sameCluster := v.basis(), snapshot.Cluster() == v.Cluster()
	switch {
	case sameCluster && snapshot.restored == v.restored:
		return snapshot.Index
	case snapshot.Generation().Cluster != b.SourceCluster || snapshot.restored != b.SourceFirst:
		return 0
	case sameCluster:
		return b.SourceLast
	}
	return min(b.SourceLast, b.Forked)
}
