package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// store is a group of tables whose memory is reported together.
type store int

const (
	catalogStore store = iota // includes the cluster's metadata
	sessionStore
	aclStore
	kvStore
	etcdStore
	znodeStore
	// uncounted is for rows that do not count against the memory limit, because they are removed
	// before they could cause a write to be refused. These are KV tombstones and the parts of an
	// uploaded snapshot.
	uncounted
	storeCount
)

// storeTexts has, for each store, the name to use in messages, and a shell command with which an
// operator can delete its data.
var storeTexts = [uncounted]struct{ name, command string }{
	catalogStore: {"the catalog", "muster services deregister -id=ID at the instance's agent, or PUT /v1/catalog/deregister"},
	sessionStore: {"sessions", "curl -X PUT http://127.0.0.1:8500/v1/session/destroy/ID"},
	aclStore:     {"ACLs", "muster acl token delete -accessor-id=ID"},
	kvStore:      {"the KV store", "muster kv delete -recurse PREFIX"},
	etcdStore:    {"the etcd store", "etcdctl del --prefix PREFIX; etcdctl compact REVISION"},
	znodeStore:   {"the ZooKeeper store", "zkCli.sh deleteall PATH"},
}

// footprint is the estimated memory of a view by store, or the amount by which a transaction
// changes it. The effect of a command must never depend on it, so that later releases can improve
// the estimate without making servers diverge.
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

// ReclaimableBytes estimates the memory of the KV store's tombstones, and of the parts of any
// snapshot that is being uploaded.
func (v *View) ReclaimableBytes() int64 { return v.memory.bytes[uncounted] }

// StoreSize is the estimated memory of one kind of data, such as the catalog or the KV store.
type StoreSize struct {
	Name  string
	Bytes int64
	// Command is a shell command with which an operator can delete some of that data.
	Command string
}

// StoreSizes is a list of stores, largest first.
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

// meter implements [mvcc.Meter] for a [Txn], and adds the size of each changed row to the
// transaction's memory estimate.
type meter Txn

func (m *meter) Measure(row any) uint32 {
	n := rowBytes(row)
	if s, ok := row.(*catalog.Service); ok && (*Txn)(m).Catalog().SharesMeta(s) {
		// The instance shares its Meta map with another instance, so do not count the map's hash
		// table again. The map's strings still count, because the other instance may be deleted
		// first.
		n -= mapTableBytes(reflect.ValueOf(s.Meta))
	}
	return uint32(n)
}

func (m *meter) Changed(c mvcc.Change, before, after uint32) {
	m.memory.bytes[rowSpecOf(cmp.Or(c.After, c.Before)).store] += int64(after) - int64(before)
	m.memory.retired += int64(before)
}

// rowBytes estimates the memory of a row and its index entries.
func rowBytes(row any) int {
	if indexes := rowSpecOf(row).indexes; indexes != nil {
		return QueryResultSize(row) + indexes(row)
	}
	return QueryResultSize(row) + indexEntries(1, 0)
}

// indexEntries estimates the memory of n entries in an [mvcc.Map]. keyBytes is the total length of
// their keys, excluding keys that share their memory with the row.
func indexEntries(n, keyBytes int) int { return n*indexEntryBytes + keyBytes }

// addressEntries estimates the memory of a row's entries in an address index. Each key consists of
// an address, and of a name with the length nameBytes.
func addressEntries(addresses [3]string, nameBytes int) (bytes int) {
	for _, address := range addresses {
		if address != "" {
			bytes += indexEntries(1, len(address)+nameBytes)
		}
	}
	return bytes
}
