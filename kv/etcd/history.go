package etcd

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Changes yields the puts and deletions in revision from and later, in order. If from is below
// [Meta.Trimming], compaction may already have removed some of them.
func (t *Table) Changes(from int64) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		t.history.From(historyKey(from, 0))(func(_ string, v *Version) bool { return yield(v) })
	}
}

// Previous returns the value of v's key in the revision before v, or nil if v created the
// key or that value has been removed.
func (t *Table) Previous(v *Version) *Version {
	if v.Version == 1 {
		return nil
	}
	return t.get(v.Key, v.ModRevision-1)
}

// Watch makes every change in s wake w. Changes to nearby keys may wake it too.
func (t *Table) Watch(s Span, w *mvcc.Watch) {
	if s.Single() {
		t.live.Get(s.Key, w)
	} else {
		t.live.WatchPrefix(s.Prefix(), w)
	}
}

// Revisions returns, in order, the revisions since from (inclusive) that changed a key in s. It
// finds them through the index by key. It returns false if that search would cost about as much as
// reading [Table.Changes], or would exceed maxSearchSteps.
func (t *Table) Revisions(s Span, from int64) ([]int64, bool) {
	for steps := minSearchSteps; steps <= maxSearchSteps && t.changedMore(from, steps); steps *= 4 {
		if found, ok := t.searchRevisions(s, from, steps); ok {
			slices.Sort(found)
			return slices.Compact(found), true
		}
	}
	return nil, false
}

// changedMore reports whether the history has more than n changes in revision from and later.
func (t *Table) changedMore(from int64, n int) bool {
	for range t.Changes(from) {
		if n--; n < 0 {
			return true
		}
	}
	return false
}

func (t *Table) searchRevisions(s Span, from int64, steps int) (found []int64, ok bool) {
	for v := range t.scan(s) {
		for ; v != nil && v.ModRevision >= from && steps >= 0; v = t.predecessor(v) {
			found, steps = append(found, v.ModRevision), steps-1
		}
		if steps--; steps < 0 {
			return nil, false
		}
	}
	return found, true
}

// Diff yields each key with the given prefix that differs between old and t, as in [mvcc.Map.Diff].
// Each pair holds the key's newest version in old and in t, which may be a tombstone or nil.
func (t *Table) Diff(old *Table, prefix string) iter.Seq2[*Version, *Version] {
	return func(yield func(before, after *Version) bool) {
		for before, after := range t.live.Diff(old.live, prefix) {
			if key := cmp.Or(before, after).Key; !yield(old.newest(key, nil), t.newest(key, nil)) {
				return
			}
		}
		for before, after := range t.deleted.Diff(old.deleted, prefix) {
			if key := cmp.Or(before, after).Key; old.get(key, 0) == nil && t.get(key, 0) == nil && !yield(before, after) {
				return
			}
		}
	}
}

// HashQuery asks for the [Hash] of the history up to Revision. Zero means the current revision.
type HashQuery struct {
	Revision int64 `codec:"Revision"`
}

// Hash is a checksum of the store's history. For a given revision, it is equal on all servers that
// have compacted to the same revision.
type Hash struct {
	Sum uint32 `codec:"Sum"`
	// Floor, the revision of the last compaction, and Revision are the bounds of the hashed
	// history.
	Floor    int64 `codec:"Floor"`
	Revision int64 `codec:"Revision"`
}

// Hash executes q. It skips compacted rows, so the progress of [Trim] does not affect it.
func (t *Table) Hash(q *HashQuery) (*Hash, error) {
	if err := t.checkRevision(q.Revision); err != nil {
		return nil, err
	}
	h := &Hash{Floor: t.Meta(nil).Floor, Revision: q.Revision}
	if q.Revision <= 0 {
		h.Revision = t.Revision()
	}
	var b []byte
	for v := range t.Changes(0) {
		if v.ModRevision > h.Revision {
			break
		}
		if v.ModRevision < h.Floor && t.get(v.Key, h.Floor) != v {
			continue
		}
		b = append(append(b[:0], v.Key...), v.Value...)
		for _, n := range []int64{int64(len(v.Key)), v.CreateRevision, v.ModRevision, v.Version, v.Lease} {
			b = binary.AppendVarint(b, n)
		}
		h.Sum = crc32.Update(h.Sum, crc32.IEEETable, b)
	}
	return h, nil
}
