// Package attempt describes one attempt to get a write into the Raft log. An attempt has an expiry,
// after which the leader rejects it, and an ID, by which the leader recognizes a repeated write.
// DESIGN.md explains how these make a write take effect at most once, and never after a write that
// starts later.
package attempt

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"

	"github.com/muster-sd/muster/kv/mvcc"
)

// ID identifies a write across its attempts. The zero ID means that the write is never repeated.
type ID [16]byte

// Tag identifies a write in the Raft log. It is derived from the ID and the caller's token, so that
// no other token can obtain the write's result.
type Tag [16]byte

// Attempt holds the ID and the expiry of a write, and is passed along in the write's context. Only
// the goroutine that serves the write may use it.
type Attempt struct {
	ID ID
	// Expiry is when the leader stops accepting this attempt. It is zero on the agent that received
	// the write from its client, which chooses the expiry when it sends the write.
	Expiry Time

	// Repeat is set if an earlier attempt of this write may have taken effect. If that attempt has
	// a log entry, the entry was appended after the time Began, and has an index above After. After
	// is zero if no such index is known.
	Repeat bool
	Began  Time
	After  uint64

	// The remaining fields are local to this process, and are not sent to other agents.

	// Renewal is set if the write is harmless when it arrives late or twice, as with the renewal of
	// a session. After a failure, such a write is sent again without waiting for its expiry, and
	// the leader does not make it wait for earlier writes.
	Renewal bool
	// Shared is set if the write combines the writes of several clients. A shared write that is
	// delayed is not executed, because some of those clients may have given up; the caller gets
	// [ErrExpired] instead. A repetition only looks up the earlier result, and never executes the
	// write. The time until a shared write expires includes connecting to the server and reading
	// its clock.
	Shared bool
	// Untracked is set once the write was sent to a server of an earlier release, which ignores its
	// ID. Such a write must not be repeated, because it could take effect twice.
	Untracked bool
	// Tag identifies the write in its log entry, and is zero for a write without an ID. If Term is
	// not zero, the entry may be appended only in that Raft term. The leader sets both fields.
	Tag  Tag
	Term uint64
}

// ErrExpired is the error for an attempt that reached the leader after its expiry. The attempt had
// no effect.
var ErrExpired = &mvcc.Error{Code: mvcc.Expired, Text: "the write expired before the leader could accept it: nothing was changed"}

// First returns the first attempt of a new write.
func First() *Attempt {
	a := &Attempt{Began: Now()}
	binary.LittleEndian.PutUint64(a.ID[:8], rand.Uint64())
	binary.LittleEndian.PutUint64(a.ID[8:], rand.Uint64())
	return a
}

// Inherited reports whether the attempt was received from another agent, which has set its expiry.
// That agent waits for the expiry before it reports an unknown outcome, and sends the write again
// after [ErrExpired].
func (a *Attempt) Inherited() bool { return !a.Expiry.Monotonic.IsZero() }

// Urgent reports whether the write must not wait for a leader or a connection. That is true for the
// first attempt of a write that combines the writes of several clients, because any of those
// clients may give up meanwhile.
func (a *Attempt) Urgent() bool { return a.Shared && !a.Repeat }

// Expired reports whether the attempt has an expiry that has passed, so that it must be rejected.
func (a *Attempt) Expired() bool { return a.Inherited() && a.Expiry.Until() <= 0 }

// Tag returns the tag of the write with this ID and the given ACL token. The tag of the zero ID is
// zero.
func (id ID) Tag(token string) Tag {
	if id == (ID{}) {
		return Tag{}
	}
	var buf [64]byte
	sum := sha256.Sum256(append(append(buf[:0], id[:]...), token...))
	return Tag(sum[:])
}

type key struct{}

// With returns a context that carries a. Pass nil to hide the attempt of ctx, if a separate write
// is made while another one is being served.
func With(ctx context.Context, a *Attempt) context.Context { return context.WithValue(ctx, key{}, a) }

// Of returns the Attempt that ctx carries, or a new zero Attempt if there is none.
func Of(ctx context.Context) *Attempt {
	if a, _ := ctx.Value(key{}).(*Attempt); a != nil {
		return a
	}
	return new(Attempt)
}

type clientKey struct{}

// Detach returns a context for a write whose caller needs the result even after ctx is done, as
// etcd's Lock and Campaign calls do, which must then delete the key that they have created. When
// ctx is done, no further attempt is sent, but the wait for an attempt that was already sent
// continues.
func Detach(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), clientKey{}, ctx)
}

// Client returns the context that is done when the write's client has gone. No attempt may be sent
// after that. It is the context that was passed to [Detach], or otherwise ctx itself.
func Client(ctx context.Context) context.Context {
	if client, ok := ctx.Value(clientKey{}).(context.Context); ok {
		return client
	}
	return ctx
}
