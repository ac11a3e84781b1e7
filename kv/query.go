package kv

import "github.com/muster-sd/muster/internal/mvcc"

// Get is the query for one entry. The result is an *[Entry], which is nil if the key does not
// exist.
type Get struct {
	Key string `codec:"Key"`
}

// List is the query for all entries whose keys begin with Prefix. The result is a []*[Entry],
// sorted by the bytes of the keys.
type List struct {
	Prefix string `codec:"Prefix"`
}

// Keys is the query for the keys that begin with Prefix. If Separator is not empty, each key is
// truncated after the first Separator that follows the prefix, and duplicates are removed. The
// result is a []string, sorted by bytes.
type Keys struct {
	Prefix    string `codec:"Prefix"`
	Separator string `codec:"Separator"`
}

// Locks is the query for all locked keys. The result is a []*[Lock], ordered by session and key.
type Locks struct{}

// Lock describes a key that a session has locked.
type Lock struct {
	Key     string `codec:"Key"`
	Session string `codec:"Session"`
	// FencingToken is the lock's fencing token, which is the Raft index of the acquisition. Since is the
	// time of the acquisition in Unix milliseconds, or zero if the server's history no longer
	// includes it.
	FencingToken uint64 `codec:"Fence"`
	Since        int64  `codec:"Since"`
}

// History is the query for the recent changes of one key. The result is a *[Told].
type History struct {
	Key string `codec:"Key"`
}

// Told is the result of a [History] query: the changes of a key that are still in the responding
// server's history.
type Told struct {
	// Oldest is the index at which the server's history begins.
	Oldest uint64 `codec:"Oldest"`
	// Steps are the changes of the key, newest first.
	Steps []Step `codec:"Steps"`
}

// Step is one change of a key.
type Step struct {
	Index uint64 `codec:"Index"`
	// At is the leader's time in Unix milliseconds.
	At int64 `codec:"At"`
	// Op is the type of the change, such as [OpSet] or [OpDelete].
	Op    string `codec:"Op"`
	Value []byte `codec:"Value"`
	Flags uint64 `codec:"Flags"`
	// Session is the ID of the session that acquired, held or released the key's lock in this
	// change.
	Session string      `codec:"Session"`
	Origin  mvcc.Origin `codec:"Origin"`
	// Purged reports that the value was removed from the history.
	Purged bool `codec:"Purged,omitempty"`
}

// Values of [Step.Op]. Clients depend on these strings.
const (
	OpSet     = "set"
	OpDelete  = "delete"
	OpExpired = "expired" // the key's TTL expired
	OpLock    = "lock"
	OpUnlock  = "unlock"
)

// OpOf returns the [Step.Op] for a change of an entry from before to after. One of the two may be
// nil. expired tells whether a deletion was caused by the key's TTL.
func OpOf(before, after *Entry, expired bool) string {
	was := before != nil && before.Session != ""
	switch {
	case after == nil && expired:
		return OpExpired
	case after == nil:
		return OpDelete
	case after.Session != "" && (!was || before.FencingToken != after.FencingToken):
		return OpLock
	case after.Session == "" && was:
		return OpUnlock
	}
	return OpSet
}
