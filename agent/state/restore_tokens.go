package state

import (
	"encoding/hex"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Owns reports whether a snapshot was taken in v's cluster, or in the cluster from whose data v's
// cluster was recovered.
func (v *View) Owns(snapshot *View) bool {
	id := snapshot.Cluster()
	return id != ClusterID{} && (id == v.Cluster() || hex.EncodeToString(id[:]) == v.Predecessor())
}

// TokenEdits lists the ACL tokens in which a restore differs from its snapshot.
type TokenEdits struct {
	// Omitted are the snapshot's tokens that the cluster has deleted.
	Omitted []*acl.Token
	// Kept is the current token of the restore's caller, or nil if the restore does not keep it.
	Kept *acl.Token
}

// PlanTokens returns how a restore of the snapshot v must differ from v, so that the tokens that the
// state current has deleted stay deleted. If the restore omits a management token of the
// datacenter, it keeps the token with the secret caller, so that the operator is not locked out.
// now is the current time in Unix nanoseconds.
func (v *View) PlanTokens(current *View, caller acl.Secret, datacenter string, now int64) (edits TokenEdits) {
	for _, t := range v.ACL.MissingFrom(current.ACL, now) {
		if current.ACL.Deletion(t.Secret) != nil {
			edits.Omitted = append(edits.Omitted, t)
		}
	}
	if slices.ContainsFunc(edits.Omitted, func(t *acl.Token) bool { return v.ACL.Manages(t, datacenter) }) {
		edits.Kept = current.ACL.ManagerFor(v.ACL, caller, datacenter, now)
	}
	return edits
}

// WithTokenEdits returns the snapshot v as the leader uploads it. The result also lacks v's records
// of deleted tokens, because a [Restore] keeps the current records.
func (v *View) WithTokenEdits(edits TokenEdits) *View {
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.ACL().DropDeletions()
	for _, t := range edits.Omitted {
		tx.ACL().Load(t, nil)
	}
	if edits.Kept != nil {
		tx.ACL().Put(edits.Kept)
	}
	return tx.commit()
}

// errManagerDeleted refuses a restore that could leave the operator without a management token. The
// leader then plans the restore again.
var errManagerDeleted = &mvcc.Error{Code: mvcc.NotReady,
	Text: "the restore had no effect, because a management token of the snapshot was deleted during the upload; restore again"}

// keepDeletions is the part of a [Restore] that keeps the records of the replaced state old. The
// leader has already omitted the deleted tokens, except for those deleted during the upload.
func (tx *Txn) keepDeletions(old *View, revive bool) error {
	if old.ACL.HasDeletions() && tx.ACL().InheritDeletions(old.ACL, revive, tx.at*1e6) {
		return errManagerDeleted
	}
	return nil
}

// recordDeletions records the tokens that the transaction's command has deleted.
func (tx *Txn) recordDeletions() {
	if slices.ContainsFunc(tx.opened, func(o openTable) bool { return o.spec == aclTable }) {
		tx.ACL().RecordDeletions(tx.journal.Changes(), tx.at*1e6)
	}
}
