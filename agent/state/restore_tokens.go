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
// A token that current lacks was not necessarily deleted, because an earlier restore or a recovery
// may have undone its creation. The token counts as deleted only if current descends from a state
// that had the token, or if deleted returns true for its secret; see [Machine.DeletedTokens].
//
// The leader calls OmittingTokens before it writes the snapshot to the log. The rules are therefore
// not part of any command, and servers of earlier releases restore the same state.
func (v *View) OmittingTokens(current *View, deleted func(acl.Secret) bool, datacenter string, now int64) (*View, TokenEdits) {
	var edits TokenEdits
	if !current.Owns(v) {
		return v, edits
	}
	common := current.commonIndex(v)
	for _, t := range v.ACL.MissingFrom(current.ACL, now) {
		if t.CreateIndex <= common || deleted(t.Secret) {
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

// commonIndex returns an index up to which v is known to have applied the writes that led to a
// snapshot of its own. It returns zero if v does not show such an index. That is the case if more
// than one restore or recovery lies between the two states.
func (v *View) commonIndex(snapshot *View) uint64 {
	b, sameCluster := v.basis(), snapshot.Cluster() == v.Cluster()
	switch {
	case sameCluster && snapshot.restored == v.restored:
		// A cluster whose disks were restored has the same ID, but can be older than the snapshot.
		// It cannot have deleted a token unless its ACLs have changed at a later index.
		if v.ACL.Index(nil) <= snapshot.Index {
			return 0
		}
		return snapshot.Index
	case snapshot.Generation().Cluster != b.SourceCluster || snapshot.restored != b.SourceFirst:
		return 0
	case sameCluster:
		return b.SourceLast
	}
	return min(b.SourceLast, b.Forked)
}
