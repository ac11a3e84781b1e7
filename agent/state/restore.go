package state

import (
	"compress/gzip"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/muster-sd/muster/kv/session"
)

// nextEpoch applies a command that starts a new epoch, which means that its view does not continue
// the history: [Restore], [RaiseIndex] or [ResetTime]. It returns nil for any other command. As
// with every apply function, its effect must never change once released.
func (v *View) nextEpoch(logIndex uint64, at int64, cmd any) (*View, error) {
	index := logIndex + v.basis().Offset
	switch c := cmd.(type) {
	case *Restore:
		return v.restoring(c, logIndex, at)
	case *RaiseIndex:
		b := v.basis()
		index = max(index, c.Floor)
		b.Offset = index - logIndex
		next := v.Rehome(v.Cluster(), index)
		tx := next.begin(newRowEncoder(), index, at)
		tx.restore().basis.Set("", &b)
		return tx.commit(), nil
	case *ResetTime:
		return v.beginAt(index, at).commit(), nil
	}
	return nil, nil
}

// beginAt starts a transaction at a time that may be earlier than v's.
func (v *View) beginAt(index uint64, at int64) *Txn {
	tx := v.begin(newRowEncoder(), index, at)
	tx.at = at
	if at < v.At {
		tx.KV().ShiftDelays(at - v.At)
	}
	return tx
}

// restoring returns the state that results from applying the [Restore] command c to v.
func (v *View) restoring(c *Restore, logIndex uint64, at int64) (*View, error) {
	source := v
	if c.Upload != "" {
		if err := v.checkUpload(c.Upload, c.Parts); err != nil {
			return nil, err
		}
		var err error
		if source, err = v.readUpload(); err != nil {
			return nil, fmt.Errorf("cannot load the uploaded snapshot: %w", err)
		}
	}
	b := v.basis()
	// Choose how the index and the etcd revision continue. ZooKeeper zxids always get long numbers,
	// because no Lua client reads them, and an imported zxid can already be higher than any short
	// number.
	next := NextNumber
	if c.ShortNumbers && v.HasShortNumbers() && source.HasShortNumbers() {
		next = nextShortNumber
	}
	index := next(max(logIndex+b.Offset, source.Index), at)
	b.Offset, b.Upload = index-logIndex, c.Upload
	if c.NewGeneration {
		b.Recovery, b.Survived = index, v.Index
	}
	b.Began, b.SourceCluster, b.SourceFirst, b.SourceLast = 0, 0, 0, 0
	if c.RecordLineage {
		b.Began, b.SourceCluster = index, source.Generation().Cluster
		if source.basis().justForked() {
			b.SourceCluster, _ = strconv.ParseUint(fmt.Sprintf("%.16s", source.Predecessor()), 16, 64)
		}
		if !c.KeepRegistrations || v.isNewerThan(source) {
			b.SourceFirst, b.SourceLast = source.restored, source.Index
		}
	}

	tx := source.Rehome(v.Cluster(), index).beginAt(index, at)
	tx.dropParts()
	tx.restore().basis.Set("", &b)
	tx.Facts().Delete(factRecovered)
	tx.recordProtocol(max(v.Protocol(), int(versionOfFormat[formatOf(c)])))
	if err := tx.keepDeletions(v, c.ReviveTokens); err != nil {
		return nil, err
	}
	tx.keepCA(v)
	tx.inheritDelays(v)
	if c.KeepRegistrations {
		tx.keeper(v, source.Cluster()).keepRegistrations(c.KeepJoining)
	}
	if c.KeepPolicies {
		tx.keeper(v, source.Cluster()).keepPolicies()
	}
	if c.Etcd || v.Etcd.InUse() || source.Etcd.InUse() {
		tx.Etcd().ContinueAt(int64(next(uint64(max(v.Etcd.Revision(), source.Etcd.Revision())), at)))
	}
	if c.ZooKeeper || v.Znodes.InUse() || source.Znodes.InUse() {
		tx.Znodes().ContinueAt(int64(NextNumber(uint64(max(v.Znodes.Zxid(), source.Znodes.Zxid())), at)))
	}
	return tx.commit(), nil
}

// isNewerThan reports whether every registration in v is certain to be at least as new as its
// version in snapshot. That is not certain if v itself comes from an earlier restore or recovery.
// Keeping v's registrations could then undo a write that the snapshot contains. If it is not
// certain, a restore that keeps registrations records an empty range in its lineage.
func (v *View) isNewerThan(snapshot *View) bool {
	return v.restored == 0 || (snapshot.Cluster() == v.Cluster() && snapshot.Index >= v.restored)
}

// inheritDelays starts lock delays for the locks that were held in the replaced state old, so that
// their holders have time to notice the restore before another session acquires them.
func (tx *Txn) inheritDelays(old *View) {
	if old.TimedDelays() {
		tx.KV().TimeDelays()
	}
	tx.KV().InheritDelays(old.KV, old.At, func(id string) time.Duration {
		if s, _ := old.Sessions.Session(&session.Query{ID: id}, nil); s != nil {
			return s.Delay()
		}
		return 0
	})
}

func (v *View) readUpload() (*View, error) {
	var upload partsReader
	for _, p := range v.restore.parts.From("") {
		upload.parts = append(upload.parts, p)
	}
	zip, err := gzip.NewReader(&upload)
	if err != nil {
		return nil, err
	}
	return ReadSnapshot(zip)
}

// WriteUpload writes v in the format that the parts of a [Restore] carry.
func WriteUpload(w io.Writer, v *View) error {
	zip, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // cannot fail, because the level is valid
	if err := WriteSnapshot(zip, v); err != nil {
		return err
	}
	return zip.Close()
}

// Portable returns v without the rows that are meaningful only together with this cluster's Raft
// log, such as the index offset. Snapshot files contain such a view.
func (v *View) Portable() *View {
	if v.ProvenVersion() < RestoreVersion && !v.Recovered() && v.syncs.Len() == 0 {
		return v
	}
	tx := v.begin(newRowEncoder(), v.Index, v.At)
	tx.dropParts()
	tx.restore().basis.Delete("")
	tx.protocol().Delete("")
	for key := range v.syncs.From("") {
		tx.syncs().Delete(key)
	}
	tx.Facts().Delete(factRecovered)
	tx.KV().UntimeDelays()
	return tx.commit()
}

// Recovered reports whether v comes from a recovery that may have lost committed entries, and no
// [Restore] has advanced its indexes, revisions and zxids since.
func (v *View) Recovered() bool {
	_, ok := v.facts.Get(factRecovered, nil)
	return ok
}
