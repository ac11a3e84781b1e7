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
)

// ID identifies a write across its attempts. The zero ID means that the write is never repeated.
type ID [16]byte

// Tag identifies a write in the Raft log. It is derived from the ID and the caller's token, so that
// no other token can obtain the write's result.
type Tag [16]byte

// Kind says how a write may be sent again. It is not sent to other agents.
type Kind uint8

const (
	// Ordinary is the kind of most writes. Such a write is repeated under its ID, after the earlier
	// attempt has expired.
	Ordinary Kind = iota
	// Renewal is the kind of a write that is harmless when it arrives late or twice, such as the
	// renewal of a session. After a failure, it is sent again without waiting for its expiry, and
	// the leader does not make it wait for earlier writes.
	Renewal
	// Shared is the kind of a write that combines the writes of several clients. A shared write that
	// is delayed is not executed, because some of those clients may have given up. A repetition only
	// looks up the earlier result, and never executes the write. The time until a shared write
	// expires includes connecting to the server and reading its clock.
	Shared
)

// Attempt holds the ID and the expiry of a write. The zero value describes a write that is never
// repeated.
type Attempt struct {
	ID   ID
	Kind Kind
	// Expiry is when the leader stops accepting this attempt. It is zero on the agent that received
	// the write from its client, which chooses the expiry when it sends the write.
	Expiry Time

	// Repeat is set if an earlier attempt of this write may have taken effect. If that attempt has
	// a log entry, the entry was appended after the time Began, and has an index above *After.
	Repeat bool
	Began  Time
	// After points to zero while no such index is known. All attempts of a write share the index,
	// because it is learned from the server to which the first attempt is sent. Only the goroutine
	// that serves the write may use it.
	After *uint64
}

// First returns the first attempt of a new write.
func First(kind Kind) Attempt {
	a := Attempt{Kind: kind, Began: Now(), After: new(uint64)}
	binary.LittleEndian.PutUint64(a.ID[:8], rand.Uint64())
	binary.LittleEndian.PutUint64(a.ID[8:], rand.Uint64())
	return a
}

// Inherited reports whether the attempt was received from another agent, which has set its expiry.
// That agent waits for the expiry before it reports an unknown outcome, and sends the write again
// if the leader has rejected it as expired.
func (a *Attempt) Inherited() bool { return !a.Expiry.Monotonic.IsZero() }

// Urgent reports whether the write must not wait for a leader or a connection. That is true for the
// first attempt of a write that combines the writes of several clients, because any of those
// clients may give up meanwhile.
func (a *Attempt) Urgent() bool { return a.Kind == Shared && !a.Repeat }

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
