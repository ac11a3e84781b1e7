package etcd

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// KeysQuery returns a [KeyPage] of the keys that begin with Prefix and sort after After.
type KeysQuery struct {
	Prefix string `codec:"Prefix"`
	After  string `codec:"After"`
	Limit  int    `codec:"Limit"`
}

// KeyPage is a page of keys in order.
type KeyPage struct {
	Revision int64     `codec:"Revision"`
	Keys     []KeyInfo `codec:"Keys"`
	More     bool      `codec:"More"`
}

// KeyInfo describes a key without its value, which has Size bytes.
type KeyInfo struct {
	Key            string `codec:"Key"`
	Size           int    `codec:"Size"`
	CreateRevision int64  `codec:"Create"`
	ModRevision    int64  `codec:"Mod"`
	Version        int64  `codec:"Version"`
	Lease          int64  `codec:"Lease"`
}

// Keys executes q and returns the Raft index of the last change to the page.
func (t *Table) Keys(q *KeysQuery, w *mvcc.Watch) (*KeyPage, uint64) {
	t.live.WatchPrefix(q.Prefix, w)
	m, span := t.Meta(nil), PrefixSpan(q.Prefix)
	span.Key = max(span.Key, q.After+"\x00")
	page, index, size := &KeyPage{Revision: m.Revision, Keys: []KeyInfo{}}, m.CompactIndex, 0
	for v := range t.scan(span) {
		index = max(index, v.Index)
		if v.Deleted() {
			continue
		}
		page.More = len(page.Keys) == pageLimit(q.Limit) || size >= maxPageBytes
		if page.More {
			break
		}
		size += len(v.Key)
		page.Keys = append(page.Keys, KeyInfo{v.Key, len(v.Value), v.CreateRevision, v.ModRevision, v.Version, v.Lease})
	}
	return page, index
}

func pageLimit(limit int) int {
	if limit <= 0 {
		return MaxPage
	}
	return min(limit, MaxPage)
}

// KeyQuery asks for the [Version] of a key as of Revision, where zero means the current revision.
// The result is nil if the key did not exist then.
type KeyQuery struct {
	Key      string `codec:"Key"`
	Revision int64  `codec:"Revision"`
}

// Key executes q and returns the Raft index of the last change to the key.
func (t *Table) Key(q *KeyQuery, w *mvcc.Watch) (*Version, uint64, error) {
	m := t.Meta(nil)
	if err := t.checkRevision(q.Revision); err != nil {
		return nil, 0, &mvcc.Error{Code: mvcc.CodeOf(err), Text: fmt.Sprintf(
			"cannot read revision %d: %v; revisions %d to %d are available", q.Revision, err, max(m.Floor, 1), m.Revision)}
	}
	if v := t.newest(q.Key, w); v != nil {
		return t.asOf(v, q.Revision), v.Index, nil
	}
	return nil, m.CompactIndex, nil
}

// LeasesQuery asks for a [LeasePage] of the leases whose ID is greater than After. IDs are compared
// as unsigned numbers.
type LeasesQuery struct {
	After int64 `codec:"After"`
	Limit int   `codec:"Limit"`
}

// LeasePage is a page of leases.
type LeasePage struct {
	Revision int64       `codec:"Revision"`
	Leases   []LeaseInfo `codec:"Leases"`
	More     bool        `codec:"More"`
}

// LeaseInfo describes a lease: its granted TTL in seconds and its number of keys.
type LeaseInfo struct {
	ID   int64 `codec:"ID"`
	TTL  int64 `codec:"TTL"`
	Keys int   `codec:"Keys"`
}

// Leases executes q and returns the Raft index of the last change to any lease.
func (t *Table) Leases(q *LeasesQuery, w *mvcc.Watch) (*LeasePage, uint64) {
	t.leases.WatchPrefix("", w)
	t.attached.WatchPrefix("", w)
	page := &LeasePage{Revision: t.Revision(), Leases: []LeaseInfo{}}
	for _, l := range t.leases.From(leaseKey(q.After) + "\x00") {
		page.More = len(page.Leases) == pageLimit(q.Limit)
		if page.More {
			break
		}
		info := LeaseInfo{ID: l.ID, TTL: l.TTL}
		for range t.LeaseKeys(l.ID) {
			info.Keys++
		}
		page.Leases = append(page.Leases, info)
	}
	return page, t.Meta(nil).LeaseIndex
}

// StatusQuery returns the [Status].
type StatusQuery struct{}

// Status summarizes the store.
type Status struct {
	InUse    bool  `codec:"InUse"`
	Revision int64 `codec:"Revision"`
	// CompactRevision is zero before the first compaction.
	CompactRevision int64 `codec:"CompactRevision"`
	Keys            int   `codec:"Keys"`
	// Versions is the number of stored versions of all keys, including superseded versions and
	// tombstones.
	Versions int   `codec:"Versions"`
	Leases   int   `codec:"Leases"`
	Bytes    int64 `codec:"Bytes"`
	// Quota is the size limit of the store in bytes as of the last write, or zero.
	Quota int64 `codec:"Quota"`
	// Alarms holds the alarms that clients have raised; see also [Status.Full].
	Alarms []Alarm `codec:"Alarms"`
	// Importing reports that an import is unfinished. Clients cannot use the store until it ends.
	Importing bool `codec:"Importing,omitempty" json:",omitempty"`
}

// Full reports whether the store has reached its quota.
func (s *Status) Full() bool { return s.Quota > 0 && s.Bytes >= s.Quota }

// Status returns the status and the Raft index of the last change to the store.
func (t *Table) Status(w *mvcc.Watch) (*Status, uint64) {
	m := t.Meta(w)
	return &Status{
		InUse: t.InUse(), Revision: m.Revision, CompactRevision: max(m.Floor, 0),
		Keys: t.usage.keys, Versions: t.history.Len(), Leases: t.leases.Len(),
		Bytes: t.usage.bytes, Quota: m.Quota, Alarms: m.Alarms, Importing: m.Import != nil,
	}, m.Index
}
