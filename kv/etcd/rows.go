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
	// ModRevision is the revision of this version, and Position its order within it.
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

// Lease deletes its keys when it ends. Its deadline is kept by the leader, outside the state.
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
	// Floor is the revision of the last compaction, or -1.
	Floor int64 `codec:"Floor"`
	// Trimming is the floor up to which rows are being removed, and Trimmed the floor up to
	// which that is complete. Cursor is the history key at which removal continues.
	Trimming int64  `codec:"Trimming,omitempty"`
	Trimmed  int64  `codec:"Trimmed,omitempty"`
	Cursor   string `codec:"Cursor,omitempty"`
	// Quota is the leader's quota in bytes at the last write.
	Quota  int64   `codec:"Quota,omitempty"`
	Alarms []Alarm `codec:"Alarms,omitempty"`
	// Index is the Raft index of the last change, LeaseIndex that of the last change to a
	// lease or its set of keys, and CompactIndex that of the last compaction.
	Index        uint64 `codec:"Index"`
	LeaseIndex   uint64 `codec:"LeaseIndex,omitempty"`
	CompactIndex uint64 `codec:"CompactIndex,omitempty"`
	// Import is set while an import keeps the store closed.
	Import *imports.State `codec:"Import,omitempty"`
}

// Alarm is an alarm that a client has raised.
type Alarm struct {
	Member uint64    `codec:"Member"`
	Type   AlarmType `codec:"Type"`
}

// AlarmType has the values of the etcd API.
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

// appendCounter appends n with four bits per byte. Consecutive numbers then fill tree
// nodes of 16 edges rather than 256, and every write copies those nodes.
func appendCounter(b []byte, n uint64) []byte {
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, byte(n>>shift&0xf))
	}
	return b
}

// historyKey orders versions by time.
func historyKey(revision int64, position uint32) string {
	b := appendCounter(make([]byte, 0, 20), uint64(max(revision, 0)))
	return string(binary.BigEndian.AppendUint32(b, position))
}

// olderKey groups versions by key, newest first. The length keeps the groups apart.
func olderKey(key string, revision int64, position uint32) string {
	b := binary.AppendUvarint(make([]byte, 0, 128), uint64(len(key)))
	b = appendCounter(append(b, key...), ^uint64(revision))
	return string(binary.BigEndian.AppendUint32(b, ^position))
}

func leaseKey(id int64) string {
	return string(binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(id)))
}
