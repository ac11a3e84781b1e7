package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// store is a group of tables whose memory is reported together.
type store int

const (
	catalogStore store = iota // also the cluster's own rows
	sessionStore
	aclStore
	kvStore
	etcdStore
	znodeStore
	// uncounted rows are removed before they cause a refusal: tombstones, and the parts of a restore.
	uncounted
	storeCount
)

// storeTexts has the name of each store, and the command that frees its memory.
var storeTexts = [uncounted]struct{ name, command string }{
	catalogStore: {"the catalog", "muster services deregister -id=ID at the instance's agent, or PUT /v1/catalog/deregister"},
	sessionStore: {"sessions", "curl -X PUT http://127.0.0.1:8500/v1/session/destroy/ID"},
	aclStore:     {"ACLs", "muster acl token delete -accessor-id=ID"},
	kvStore:      {"the KV store", "muster kv delete -recurse PREFIX"},
	etcdStore:    {"the etcd store", "etcdctl del --prefix PREFIX; etcdctl compact REVISION"},
	znodeStore:   {"the ZooKeeper store", "zkCli.sh deleteall PATH"},
}

// footprint is the estimated memory of a view, or its change in a transaction. No command may depend on it,
// so that the estimate can be corrected.
type footprint struct {
	bytes [storeCount]int64
	// retired adds up the rows that a transaction replaced or deleted.
	retired int64
}

func (f *footprint) add(other *footprint) {
	for s, n := range other.bytes {
		f.bytes[s] += n
	}
}

func (f *footprint) discovery() int64 {
	return f.bytes[catalogStore] + f.bytes[sessionStore] + f.bytes[aclStore]
}

func (f *footprint) application() int64 {
	return f.bytes[kvStore] + f.bytes[etcdStore] + f.bytes[znodeStore]
}

// Bytes estimates the memory of v's data, without [View.ReclaimableBytes].
func (v *View) Bytes() int64 { return v.memory.discovery() + v.memory.application() }

// DiscoveryBytes returns the part of [View.Bytes] that is not KV, etcd or ZooKeeper data.
func (v *View) DiscoveryBytes() int64 { return v.memory.discovery() }

// ReclaimableBytes estimates the memory of the KV store's tombstones.
func (v *View) ReclaimableBytes() int64 { return v.memory.bytes[uncounted] }

// StoreSize is the memory of one kind of data.
type StoreSize struct {
	Name  string
	Bytes int64
	// Command frees some of it.
	Command string
}

// StoreSizes is ordered from the largest store.
type StoreSizes []StoreSize

// LargestStores returns the stores that each hold at least a tenth of v's data.
func (v *View) LargestStores() (sizes StoreSizes) {
	for s, text := range storeTexts {
		if n := v.memory.bytes[s]; n > 0 && n >= v.Bytes()/10 {
			sizes = append(sizes, StoreSize{text.name, n, text.command})
		}
	}
	slices.SortStableFunc(sizes, func(a, b StoreSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return sizes
}

// String describes the stores and how to free them.
func (sizes StoreSizes) String() string {
	parts := make([]string, len(sizes))
	for i, s := range sizes {
		parts[i] = fmt.Sprintf("%d bytes in %s (to free them: %s)", s.Bytes, s.Name, s.Command)
	}
	return strings.Join(parts, ", ")
}

// meter is a transaction as the [mvcc.Meter] of its journal.
type meter Txn

func (m *meter) Measure(row any) uint32 {
	n := rowBytes(row)
	if s, ok := row.(*catalog.Service); ok && (*Txn)(m).Catalog().SharesMeta(s) {
		// The text still counts, because the instance that was charged for the map may go first.
		n -= mapTableBytes(reflect.ValueOf(s.Meta))
	}
	return uint32(n)
}

func (m *meter) Changed(c mvcc.Change, before, after uint32) {
	m.memory.bytes[rowSpecOf(cmp.Or(c.After, c.Before)).store] += int64(after) - int64(before)
	m.memory.retired += int64(before)
}

// rowBytes estimates the memory of a row and its index entries. row may be nil.
func rowBytes(row any) int {
	if row == nil {
		return 0
	}
	if indexes := rowSpecOf(row).indexes; indexes != nil {
		return AnswerSize(row) + indexes(row)
	}
	return AnswerSize(row) + indexEntries(1, 0)
}

// indexEntries returns the memory of n entries in an [mvcc.Map], with keys that are not part of the row.
func indexEntries(n, keyBytes int) int { return n*indexEntryBytes + keyBytes }
