package etcd

import (
	"iter"
	"math"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Table is an immutable version of the store. [Table.Txn] creates the next one.
type Table struct {
	meta    mvcc.Map[*Meta]    // a single row, stored under the empty key
	history mvcc.Map[*Version] // all versions, keyed by historyKey
	leases  mvcc.Map[*Lease]   // keyed by leaseKey

	// The remaining fields are not persisted. They are derived from the three maps above.
	keyIndex
	attached mvcc.Map[struct{}] // the keys of each lease, as leaseKey(id) + key
	usage    usage
}

type usage struct {
	keys  int
	bytes int64
}

// NewTable returns an empty table.
func NewTable() *Table {
	return &Table{
		meta: mvcc.New[*Meta](), history: mvcc.New[*Version](), leases: mvcc.New[*Lease](),
		keyIndex: keyIndex{mvcc.New[*Version](), mvcc.New[*Version](), mvcc.New[*Version]()},
		attached: mvcc.New[struct{}](),
	}
}

// Rows yields every persisted row until yield returns false.
func (t *Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.meta, yield) && mvcc.Each(t.leases, yield) && mvcc.Each(t.history, yield)
}

// InUse reports whether the store has ever been written to.
func (t *Table) InUse() bool { return t.meta.Len() > 0 }

// HasData reports whether the store holds a key or a lease.
func (t *Table) HasData() bool { return t.usage.keys+t.leases.Len() > 0 }

// Meta describes the store. Any change to the store wakes w.
func (t *Table) Meta(w *mvcc.Watch) Meta {
	if m, ok := t.meta.Get("", w); ok {
		return *m
	}
	return Meta{Revision: 1, Floor: -1}
}

// Revision returns the current revision.
func (t *Table) Revision() int64 { return t.Meta(nil).Revision }

// Bytes returns the size that counts against the quota.
func (t *Table) Bytes() int64 { return t.usage.bytes }

// Current yields the keys in s that exist now, in order.
func (t *Table) Current(s Span) iter.Seq[*Version] { return within(t.live, s) }

// checkRevision returns an error if revision is in the future or has been compacted. Zero or less
// means the current revision.
func (t *Table) checkRevision(revision int64) error {
	if revision <= 0 {
		return nil
	}
	switch m := t.Meta(nil); {
	case revision > m.Revision:
		return ErrFutureRevision
	case revision < m.Floor:
		return ErrCompacted
	}
	return nil
}

// keyIndex finds versions by key. Each version is in exactly one of its maps.
type keyIndex struct {
	live    mvcc.Map[*Version] // the current version of each existing key
	deleted mvcc.Map[*Version] // the tombstone of each key that is now deleted
	older   mvcc.Map[*Version] // superseded versions, keyed by olderKey
}

// newest returns a key's last version or tombstone, or nil.
func (k keyIndex) newest(key string, w *mvcc.Watch) *Version {
	v, ok := k.live.Get(key, w)
	if !ok {
		v, _ = k.deleted.Get(key, nil)
	}
	return v
}

// get returns a key's value as of a revision, or nil. Zero or less is the current revision.
func (k keyIndex) get(key string, revision int64) *Version {
	return k.asOf(k.newest(key, nil), revision)
}

// asOf returns the version that a key had at revision, or nil if the key did not exist then. v must
// be the key's newest version, or nil. A revision of zero or less means the current revision.
func (k keyIndex) asOf(v *Version, revision int64) *Version {
	if v != nil && revision > 0 && v.ModRevision > revision {
		v = k.seekOlder(v.Key, revision, math.MaxUint32)
	}
	if v == nil || v.Deleted() {
		return nil
	}
	return v
}

// predecessor returns the version or tombstone that v replaced, or nil.
func (k keyIndex) predecessor(v *Version) *Version {
	if v.Position > 0 {
		return k.seekOlder(v.Key, v.ModRevision, v.Position-1)
	}
	return k.seekOlder(v.Key, v.ModRevision-1, math.MaxUint32)
}

// seekOlder returns the newest superseded version of key that was written at or before the given
// revision and position, or nil.
func (k keyIndex) seekOlder(key string, revision int64, position uint32) *Version {
	if v := first(k.older, olderKey(key, revision, position)); v != nil && v.Key == key {
		return v
	}
	return nil
}

// scan yields the newest version or tombstone of each key in s, in order.
func (k keyIndex) scan(s Span) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if s.Single() {
			if v := k.newest(s.Key, nil); v != nil {
				yield(v)
			}
			return
		}
		next := first(k.deleted, s.Key) // the first tombstone that has not been yielded
		for v := range within(k.live, s) {
			if next != nil && next.Key < v.Key {
				from := next.Key
				next = nil
				for _, d := range k.deleted.From(from) {
					if d.Key > v.Key {
						next = d
						break
					}
					if !yield(d) {
						return
					}
				}
			}
			if !yield(v) {
				return
			}
		}
		if next != nil {
			within(k.deleted, Span{next.Key, s.End})(yield)
		}
	}
}

// within yields the rows of m whose keys are in s, in order.
func within(m mvcc.Map[*Version], s Span) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if s.Single() {
			if v, ok := m.Get(s.Key, nil); ok {
				yield(v)
			}
			return
		}
		for key, v := range m.From(s.Key) {
			if (s.End != Unbounded && key >= s.End) || !yield(v) {
				return
			}
		}
	}
}

// first returns the row at or after key, or nil.
func first(m mvcc.Map[*Version], key string) *Version {
	for _, v := range m.From(key) {
		return v
	}
	return nil
}
