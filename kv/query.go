package kv

import "github.com/muster-sd/muster/kv/mvcc"

// Get asks for one entry. The answer is an *[Entry], nil if there is none.
type Get struct {
	Key string `codec:"Key"`
}

// List asks for all entries whose keys begin with Prefix. The answer is an
// []*[Entry] in byte order of the keys.
type List struct {
	Prefix string `codec:"Prefix"`
}

// Keys asks for the keys that begin with Prefix, cut just after the first
// Separator that follows the prefix, each once. The answer is a []string in
// byte order. An empty Separator cuts nothing.
type Keys struct {
	Prefix    string `codec:"Prefix"`
	Separator string `codec:"Separator"`
}

// Locks asks for the keys that sessions hold. The answer is an []*[Lock], ordered by session
// and key.
type Locks struct{}

// Lock is a key that a session holds.
type Lock struct {
	Key     string `codec:"Key"`
	Session string `codec:"Session"`
	// Fence is the Raft index of the acquisition, and Since its time in Unix milliseconds; zero
	// if that is not remembered.
	Fence uint64 `codec:"Fence"`
	Since int64  `codec:"Since"`
}

// History asks what happened to one key. The answer is a *[Told].
type History struct {
	Key string `codec:"Key"`
}

// Told is what the history of the answering server has of a key.
type Told struct {
	// Oldest is the index where that history begins.
	Oldest uint64 `codec:"Oldest"`
	// Steps are newest first.
	Steps []Step `codec:"Steps"`
}

// Step is one change of a key.
type Step struct {
	Index uint64 `codec:"Index"`
	// At is the leader's time in Unix milliseconds.
	At int64 `codec:"At"`
	// Op is one of the operations below.
	Op    string `codec:"Op"`
	Value []byte `codec:"Value"`
	Flags uint64 `codec:"Flags"`
	// Session is the one that locked or held the key, or that gave it up.
	Session string      `codec:"Session"`
	Origin  mvcc.Origin `codec:"Origin"`
	// Purged reports that the value was removed from the history.
	Purged bool `codec:"Purged,omitempty"`
}

// Operations of a [Step]. Clients read them.
const (
	OpSet     = "set"
	OpDelete  = "delete"
	OpExpired = "expired" // the life of the key was over
	OpLock    = "lock"
	OpUnlock  = "unlock"
)

// OpOf returns what happened to a key between two of its states, one of which may be nil.
func OpOf(before, after *Entry, expired bool) string {
	was := before != nil && before.Session != ""
	switch {
	case after == nil && expired:
		return OpExpired
	case after == nil:
		return OpDelete
	case after.Session != "" && (!was || before.Fence != after.Fence):
		return OpLock
	case after.Session == "" && was:
		return OpUnlock
	}
	return OpSet
}
