// Package etcd implements the table behind the etcd API: a multi-version key-value store
// with revisions, transactions, leases and compaction. It does no I/O and reads no clock.
package etcd

import (
	"encoding/binary"

	"github.com/muster-sd/muster/kv/imports"
)

// Version is one put or deletion of a key. It is immutable.
type Version struct {
	Key   string `codec:"Key"`
	Value []byte `codec:"Value"`
	// CreateRevision is the revision that created the key.
	CreateRevision int64 `codec:"Create,omitempty"`
	// ModRevision is the revision that wrote this version. Position is the version's place among
	// the changes of that revision.
	ModRevision int64  `codec:"Mod"`
	Position    uint32 `codec:"Position,omitempty"`
	// Version counts the puts since the key was created. It is zero for a deletion.
	Version int64 `codec:"Version,omitempty"`
	Lease   int64 `codec:"Lease,omitempty"`
	// Index is the Raft index of the write, and At the leader's time in Unix milliseconds.
	Index uint64 `codec:"Index"`
	At    int64  `codec:"At"`
}

// Deleted reports whether v is a tombstone.
func (v *Version) Deleted() bool { return v.Version == 0 }

// Size is an upper bound on the size of v in a response, in bytes.
func (v *Version) Size() int { return len(v.Key) + len(v.Value) + responseOverhead }

// cost is the number of bytes that v counts against the quota.
func (v *Version) cost() int64 {
	if v.Deleted() {
		return int64(len(v.Key) + tombstoneOverhead)
	}
	return int64(len(v.Key) + len(v.Value) + RowOverhead)
}

// Lease is an etcd lease. When it expires or is revoked, the keys that are attached to it are
// deleted. Its deadline exists only in the leader's memory, not in the replicated state.
type Lease struct {
	ID int64 `codec:"ID"`
	// TTL is in seconds.
	TTL int64 `codec:"TTL"`
	// CreateIndex distinguishes leases that reuse an ID.
	CreateIndex uint64 `codec:"CreateIndex"`
}

// Meta is the single row that describes the store. The first write creates it.
type Meta struct {
	Revision int64 `codec:"Revision"`
	// Floor is the revision of the last compaction, or -1 if there was none. Earlier revisions
	// cannot be read.
	Floor int64 `codec:"Floor"`
	// Trimming, Trimmed and Cursor track how far [Trim] has freed compacted rows. Trimming is the
	// revision up to which the current pass removes rows, and Trimmed is the revision up to which
	// removal is complete. Cursor is the history key at which the pass continues.
	Trimming int64  `codec:"Trimming,omitempty"`
	Trimmed  int64  `codec:"Trimmed,omitempty"`
	Cursor   string `codec:"Cursor,omitempty"`
	// Quota is the size limit of the store in bytes, as the leader had configured it at the last
	// write.
	Quota  int64   `codec:"Quota,omitempty"`
	Alarms []Alarm `codec:"Alarms,omitempty"`
	// Index is the Raft index of the last change to the store. LeaseIndex is the Raft index of the
	// last change to a lease or its set of keys. CompactIndex is the Raft index of the last
	// compaction.
	Index        uint64 `codec:"Index"`
	LeaseIndex   uint64 `codec:"LeaseIndex,omitempty"`
	CompactIndex uint64 `codec:"CompactIndex,omitempty"`
	// Import is the state of an unfinished import, or nil. Clients cannot use the store while it is
	// set.
	Import *imports.State `codec:"Import,omitempty"`
}

// Alarm is an alarm that a client has raised.
type Alarm struct {
	Member uint64    `codec:"Member"`
	Type   AlarmType `codec:"Type"`
}

// AlarmType is the kind of an alarm. Its values are those of the etcd API.
type AlarmType int32

// Alarm types. NoSpace rejects puts and new leases; Corrupt is only reported.
const (
	NoSpace AlarmType = 1
	Corrupt AlarmType = 2
)

// String returns etcd's name for the type.
func (t AlarmType) String() string {
	if t == NoSpace {
		return "NOSPACE"
	}
	return "CORRUPT"
}

// appendCounter appends n in big-endian order, with only four bits in each byte. Consecutive
// numbers then fill radix tree nodes of 16 edges rather than 256. Smaller nodes are cheaper,
// because every write copies the nodes on its path.
func appendCounter(b []byte, n uint64) []byte {
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, byte(n>>shift&0xf))
	}
	return b
}

// historyKey returns a version's key in the history map, which sorts by revision and then by
// position within the revision.
func historyKey(revision int64, position uint32) string {
	b := appendCounter(make([]byte, 0, 20), uint64(max(revision, 0)))
	return string(binary.BigEndian.AppendUint32(b, position))
}

// olderKey returns a version's key in the map of superseded versions. The versions of one etcd key
// sort together, newest first. The leading length keeps them apart from the versions of longer keys
// with the same prefix.
func olderKey(key string, revision int64, position uint32) string {
	b := binary.AppendUvarint(make([]byte, 0, 128), uint64(len(key)))
	b = appendCounter(append(b, key...), ^uint64(revision))
	return string(binary.BigEndian.AppendUint32(b, ^position))
}

func leaseKey(id int64) string {
	return string(binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(id)))
}
