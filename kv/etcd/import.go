package etcd

import (
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/imports"
)

// An import compares the source with the store as sorted lists of [imports.Item]. These prefixes
// begin the names of the items, and make leases sort before keys.
const (
	leaseItem = "L"
	keyItem   = "k"
)

// Import is the command that executes one step of an import from an etcd cluster.
type Import struct {
	imports.Step `codec:"Step"`
	Leases       []ImportedLease `codec:"Leases"`
	Keys         []ImportedKey   `codec:"Keys"`
}

// ImportedLease is a lease of the etcd cluster that is being imported, with its granted TTL in
// seconds.
type ImportedLease struct {
	ID  int64 `codec:"ID"`
	TTL int64 `codec:"TTL"`
}

// ImportedKey is a key of the etcd cluster that is being imported. Its fields have the same meaning
// as in [Version].
type ImportedKey struct {
	Key            []byte `codec:"Key"`
	Value          []byte `codec:"Value"`
	CreateRevision int64  `codec:"Create"`
	ModRevision    int64  `codec:"Mod"`
	Version        int64  `codec:"Version"`
	Lease          int64  `codec:"Lease"`
}

// Item returns the name and digest by which an import compares l with a stored lease. The digest
// covers the TTL as it would be stored, that is, raised to the minimum.
func (l ImportedLease) Item() imports.Item {
	return imports.Item{Name: []byte(leaseItem + leaseKey(l.ID)), Digest: imports.Digest(nil, "", max(l.TTL, minLeaseTTL))}
}

// Item returns the name and digest by which an import compares k with a stored key.
func (k ImportedKey) Item() imports.Item {
	return imports.Item{
		Name: append([]byte(keyItem), k.Key...), Created: k.CreateRevision,
		Digest: imports.Digest(k.Value, "", k.CreateRevision, k.ModRevision, k.Version, k.Lease),
	}
}

// Validate validates c.
func (c *Import) Validate() error {
	for _, l := range c.Leases {
		if err := (&Grant{ID: l.ID, TTL: l.TTL}).Validate(); err != nil {
			return fmt.Errorf("cannot import lease %016x: %v", l.ID, err)
		}
	}
	size := 0
	for _, k := range c.Keys {
		if len(k.Key) == 0 || k.Version < 1 || k.CreateRevision < 1 || k.CreateRevision > k.ModRevision || max(k.ModRevision, k.Version) > imports.MaxPosition {
			return fmt.Errorf("cannot import key %.256q with version %d, create revision %d and mod revision %d: etcd cannot have such a key",
				k.Key, k.Version, k.CreateRevision, k.ModRevision)
		}
		size += len(k.Key) + len(k.Value)
	}
	return c.CheckBatch(len(c.Leases)+len(c.Keys), size)
}

// Importing reports whether an import has closed the store to clients.
func (t *Table) Importing() bool { return t.Meta(nil).Import != nil }

// Importing reports whether an import has closed the store to clients, including the transaction's
// changes.
func (x *Txn) Importing() bool { return x.next.Import != nil }

// Import executes one step of an import: it begins, finishes or aborts the import, or copies a
// batch of leases and keys.
func (x *Txn) Import(c *Import) (err error) {
	m := &x.next
	m.Import, err = c.Next(m.Import, !x.base.HasData())
	if err != nil {
		return err
	}
	switch c.Action {
	case imports.Begin:
		if !x.base.Importing() {
			for v := range x.base.Changes(0) { // only the history of deleted keys is left
				x.remove(v)
			}
		}
	case imports.Copy:
		err = x.importBatch(c)
	case imports.Finish:
		// Continue one revision above the source's. The code after this switch compacts the store
		// up to that revision. The deletions in the source's last revision are not imported, so a
		// watch that started at that revision would miss them.
		m.Revision, m.Import = max(m.Revision, m.Import.Position)+1, nil
	case imports.Abort:
		m.Import = nil
	}
	m.Floor, m.Trimming, m.Trimmed, m.Cursor = m.Revision, m.Revision, m.Revision, ""
	m.Quota, m.CompactIndex, m.LeaseIndex = c.Quota, x.index, x.index
	x.save()
	return err
}

func (x *Txn) importBatch(c *Import) error {
	for _, l := range c.Leases {
		x.removeLease(l.ID)
		x.insertLease(&Lease{ID: l.ID, TTL: max(l.TTL, minLeaseTTL), CreateIndex: x.index})
	}
	for _, k := range c.Keys {
		if _, ok := x.leases.Get(leaseKey(k.Lease)); !ok && k.Lease != 0 {
			return fmt.Errorf("cannot import key %.256q before its lease %016x", k.Key, k.Lease)
		}
		x.importKey(k)
	}
	for _, name := range c.Delete {
		if key, ok := strings.CutPrefix(string(name), keyItem); ok {
			x.erase(key)
		} else if l, ok := x.leases.Get(strings.TrimPrefix(string(name), leaseItem)); ok {
			if x.attached.Has(leaseKey(l.ID)) {
				return fmt.Errorf("cannot delete lease %016x before its keys", l.ID)
			}
			x.removeLease(l.ID)
		}
	}
	return c.CheckQuota("etcd", x.base.Bytes(), x.usage.bytes)
}

func (x *Txn) importKey(k ImportedKey) {
	v := &Version{
		Key: string(k.Key), Value: k.Value, CreateRevision: k.CreateRevision, ModRevision: k.ModRevision,
		Version: k.Version, Lease: k.Lease, Index: x.index, At: x.at,
	}
	x.erase(v.Key)
	// The source does not reveal the order of changes within a revision. Clients cannot observe the
	// order either, because imported revisions count as compacted. Derive a position from the key,
	// because any unused position will do.
	v.Position = crc32.ChecksumIEEE(k.Key)
	for x.history.Has(historyKey(v.ModRevision, v.Position)) {
		v.Position++
	}
	x.insert(v)
	x.next.Import.Position = max(x.next.Import.Position, v.ModRevision)
}

// erase removes an imported key, which has one version, without leaving a tombstone.
func (x *Txn) erase(key string) {
	if v := x.keys().newest(key, nil); v != nil {
		x.remove(v)
		x.attached.Delete(leaseKey(v.Lease) + key)
		x.usage.keys--
	}
}

// ImportQuery asks for the [imports.Page] of leases and keys that follows the item named After.
type ImportQuery struct {
	After string `codec:"After"`
}

// Imported returns the page that q asks for, and the Raft index of the last change to the store.
func (t *Table) Imported(q *ImportQuery, w *mvcc.Watch) (*imports.Page, uint64) {
	m := t.Meta(w)
	return imports.NewPage(m.Import, func(yield func(imports.Item, int) bool) {
		after, inKeys := strings.CutPrefix(q.After, keyItem)
		if !inKeys {
			for _, l := range t.leases.From(strings.TrimPrefix(after, leaseItem) + "\x00") {
				if !yield(ImportedLease{l.ID, l.TTL}.Item(), 0) {
					return
				}
			}
			after = ""
		}
		for v := range t.Current(Span{after + "\x00", Unbounded}) {
			if !yield(ImportedKey{[]byte(v.Key), v.Value, v.CreateRevision, v.ModRevision, v.Version, v.Lease}.Item(), v.Size()) {
				return
			}
		}
	}), m.Index
}
