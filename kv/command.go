package kv

import "time"

// Set is the command that writes an entry. Writing the same value and flags again has no effect:
// the entry's index stays the same, and no blocking query is woken.
type Set struct {
	Key   string `codec:"Key"`
	Value []byte `codec:"Value"`
	Flags uint64 `codec:"Flags"`
}

// CAS writes an entry if its ModifyIndex is Index. An Index of zero writes only
// if the entry does not exist. The result is whether it was written.
type CAS struct {
	Key   string `codec:"Key"`
	Value []byte `codec:"Value"`
	Flags uint64 `codec:"Flags"`
	Index uint64 `codec:"Index"`
}

// Delete is the command that removes an entry. It succeeds even if the entry does not exist.
type Delete struct {
	Key string `codec:"Key"`
}

// DeleteCAS is the command that removes an entry if its ModifyIndex equals Index. The result is
// true if the entry was removed or did not exist.
type DeleteCAS struct {
	Key   string `codec:"Key"`
	Index uint64 `codec:"Index"`
}

// DeleteTree is the command that removes every entry whose key begins with Prefix. An empty Prefix
// removes all entries.
type DeleteTree struct {
	Prefix string `codec:"Prefix"`
}

// Write is the general write command. It executes one writing operation, and supports the options
// that the older commands lack: fencing, a TTL and purging. The result reports whether the
// operation was executed.
type Write struct {
	Op TxnOp `codec:"Op"`
	// Lock, if it is not empty, names a key that must be locked with the fencing token FencingToken.
	// Otherwise the write fails, so a client that has lost the lock can no longer write.
	Lock         string `codec:"Lock,omitempty"`
	FencingToken uint64 `codec:"Fence,omitempty"`
	// TTL is the TTL of the written entry. Zero means that the entry never expires.
	TTL time.Duration `codec:"Life,omitempty"`
	// Purge also erases the old values of the deleted keys from the history of every server.
	Purge bool `codec:"Purge,omitempty"`
}

// Oldest returns the oldest command that has the same effect as c, such as a [Set], because servers
// of more releases support it. It returns c itself if no older command is equivalent.
func (c *Write) Oldest() any {
	o := &c.Op
	if c.Lock != "" || c.TTL != 0 || c.Purge {
		return c
	}
	switch o.Verb {
	case VerbSet:
		return &Set{Key: o.Key, Value: o.Value, Flags: o.Flags}
	case VerbCAS:
		return &CAS{Key: o.Key, Value: o.Value, Flags: o.Flags, Index: o.Index}
	case VerbDelete:
		return &Delete{Key: o.Key}
	case VerbDeleteCAS:
		return &DeleteCAS{Key: o.Key, Index: o.Index}
	case VerbDeleteTree:
		return &DeleteTree{Prefix: o.Key}
	}
	return c
}

// Expire is the command that removes entries whose TTL has expired. Only the leader proposes it.
type Expire struct {
	Lives []TTLPeriod `codec:"Lives"`
}

// TTLPeriod identifies one period of an entry's TTL, by the entry's key and by the Raft index TTLIndex of
// the write that started the period. A later write to the key has another index, so an [Expire] for
// the earlier period does not delete the key.
type TTLPeriod struct {
	Key      string `codec:"Key"`
	TTLIndex uint64 `codec:"Born"`
}

// Reap is the command that removes the tombstones of all deletions up to and including Index.
type Reap struct {
	Index uint64 `codec:"Index"`
}
