package kv

import "time"

// Limits that apply to every entry.
const (
	// DefaultMaxValueSize is the maximum size of a value in bytes, unless limits.kv_max_value_size
	// overrides it.
	DefaultMaxValueSize = 512 << 10
	// MinTTL and MaxTTL are the shortest and the longest TTL that an entry can have.
	MinTTL = time.Second
	MaxTTL = 24 * time.Hour
	// TombstoneTTL is how long a [Tombstone] is kept after a deletion, in milliseconds. The
	// tombstone makes the deletion raise the index that readers of a prefix see.
	TombstoneTTL = 15 * 60 * 1000
)

// Entry is a key with its value. Both may contain arbitrary bytes. Entries that a table returns are
// shared, and must not be modified.
type Entry struct {
	Key   string `codec:"Key"`
	Value []byte `codec:"Value"`
	// Flags is a number that the client stores with the entry. Muster does not interpret it.
	Flags uint64 `codec:"Flags"`
	// Session is the ID of the session that holds the key's lock, or empty.
	Session string `codec:"Session"`
	// FencingToken is the fencing token of the lock: the Raft index at which Session acquired it. It is
	// zero if the key is not locked. Each acquisition gets a higher token than all earlier
	// acquisitions of any key.
	FencingToken uint64 `codec:"Fence,omitempty" json:"Fence,omitempty"`
	// LockIndex counts the successful acquisitions of the lock.
	LockIndex uint64 `codec:"LockIndex"`
	// TTL is the entry's TTL, or zero if the entry never expires. TTLIndex is the Raft index of the
	// write that started the TTL, and TTLStartedAt is the leader's time of that write in Unix
	// milliseconds.
	TTL          time.Duration `codec:"Life,omitempty" json:"Life,omitempty"`
	TTLIndex     uint64        `codec:"Born,omitempty" json:"Born,omitempty"`
	TTLStartedAt int64         `codec:"BornAt,omitempty" json:"BornAt,omitempty"`
	// Version counts the writes since the entry was created, beginning at 1.
	Version uint64 `codec:"Version"`
	// CreateIndex is the Raft index of the write that created the entry, and ModifyIndex is the
	// Raft index of the last write that changed it.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Tombstone records the deletion of a key, or of all keys with a prefix. The index of a prefix
// includes its tombstones, so a deletion raises that index although it leaves no entry behind.
type Tombstone struct {
	// Key is the deleted key, or the prefix of a deleted tree.
	Key string `codec:"Key"`
	// Tree is set if all keys that begin with Key were deleted.
	Tree bool `codec:"Tree"`
	// Index is the Raft index of the deletion.
	Index uint64 `codec:"Index"`
	// At is the leader's time of the deletion, in Unix milliseconds.
	At int64 `codec:"At"`
}

// LastModified is a row that stores a last-modified index under a name. The KV store uses marks to preserve
// the indexes of deletions after their tombstones have been removed.
type LastModified struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}
