// Package attempt describes one attempt of a write on its way to the Raft log: when it expires, and
// how the leader recognizes a repetition. DESIGN.md explains why a write therefore takes effect at
// most once, and never after a write that starts later.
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

// Attempt accompanies a write in its context. Only the goroutine that serves the write uses it.
type Attempt struct {
	ID ID
	// Expiry is when the leader stops admitting this attempt. It is zero at the first agent.
	Expiry Time

	// Repeat is set if an earlier attempt may have taken effect. Its log entry, if any, was then
	// appended after Began, and has an index above After. After is zero if no such index is known.
	Repeat bool
	Began  Time
	After  uint64

	// The remaining fields are not sent to other agents.

	// Renewal is set if the write does no harm when it arrives late or twice.
	Renewal bool
	// Shared is set if the write combines those of several clients. It is not executed after a delay, because
	// some may have given up; the caller gets [ErrExpired] instead. Its repetitions only recall the result.
	Shared bool
	// Untracked is set once the write was sent to a server that drops its ID. It must not be repeated.
	Untracked bool
	// Tag is stored with the log entry, unless it is zero. Term, unless it is zero, is the only Raft
	// term in which the entry may be appended. The leader sets both.
	Tag  Tag
	Term uint64
}

// ErrExpired refuses an attempt that reached the leader too late. It had no effect.
var ErrExpired = &mvcc.Error{Code: mvcc.Expired, Text: "the write expired before the leader could accept it: nothing was changed"}

// First returns the first attempt of a new write.
func First() *Attempt {
	a := &Attempt{Began: Now()}
	binary.LittleEndian.PutUint64(a.ID[:8], rand.Uint64())
	binary.LittleEndian.PutUint64(a.ID[8:], rand.Uint64())
	return a
}

// Inherited reports whether another agent has set the expiry. That agent waits for the expiry before
// it reports an unknown outcome, and sends the write again after [ErrExpired].
func (a *Attempt) Inherited() bool { return !a.Expiry.Monotonic.IsZero() }

// Urgent reports whether the write must not wait for a leader or a connection.
func (a *Attempt) Urgent() bool { return a.Shared && !a.Repeat }

// Expired reports whether the attempt must be refused.
func (a *Attempt) Expired() bool { return a.Inherited() && a.Expiry.Until() <= 0 }

// Tag returns the tag of the write for a token. It is zero for the zero ID.
func (id ID) Tag(token string) Tag {
	if id == (ID{}) {
		return Tag{}
	}
	var buf [64]byte
	sum := sha256.Sum256(append(append(buf[:0], id[:]...), token...))
	return Tag(sum[:])
}

type key struct{}

// With returns a context that carries a. A nil Attempt hides that of ctx, for a further write that
// is made while serving one.
func With(ctx context.Context, a *Attempt) context.Context { return context.WithValue(ctx, key{}, a) }

// Of returns the attempt of ctx, or a zero one if it has none.
func Of(ctx context.Context) *Attempt {
	if a, _ := ctx.Value(key{}).(*Attempt); a != nil {
		return a
	}
	return new(Attempt)
}

type clientKey struct{}

// Detach returns a context for a write whose caller needs the result even after ctx has ended, for example
// to undo the write. The end of ctx stops further attempts, but not the wait for one that was sent.
func Detach(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), clientKey{}, ctx)
}

// Client returns the context after whose end no attempt may be sent: the argument of [Detach], or else ctx.
func Client(ctx context.Context) context.Context {
	if client, ok := ctx.Value(clientKey{}).(context.Context); ok {
		return client
	}
	return ctx
}
