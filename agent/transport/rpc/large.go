package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"google.golang.org/grpc"

	"github.com/muster-sd/muster/internal/mvcc"
)

// This file receives large bodies, and lets calls share them. DESIGN.md gives the reasons.

// Sharing says how a caller uses a body of more than [LargeBytes].
type Sharing byte

const (
	// Unshared gives the caller its own copy of every body, in [Reply.Body].
	Unshared Sharing = iota
	// ShareDecoded gives the caller a [Reply.Large], on which it may call [Large.Decode].
	ShareDecoded
	// ShareEncoded gives the caller a [Reply.Large], which it may send to another agent.
	ShareEncoded
)

// Large is a received body of more than [LargeBytes]. Calls on one connection get the same Large if
// they have sent the same query, and the server has answered each of them with the same [Digest].
// The server has then authorized and evaluated every call separately. Only the transfer and the
// decoding happen once.
//
// A later call can share a Large for as long as anything refers to the Large.
type Large struct {
	size     int
	digest   Digest
	done     chan struct{} // closed when the transfer has ended
	received atomic.Int64  // the bytes that have arrived

	mu      sync.Mutex
	callers map[*QueryRequest]struct{} // the calls that wait for the transfer
	cancel  context.CancelFunc         // ends the transfer; nil once it has ended
	parts   net.Buffers
	err     error

	decode    sync.Once
	value     any
	decodeErr error
}

// Decode passes the body to decode, and returns the result. Later calls return the same result,
// which therefore must not be modified. Each part of the body is freed as soon as decode has read it.
func (l *Large) Decode(decode func(body io.Reader) (any, error)) (any, error) {
	l.decode.Do(func() {
		l.value, l.decodeErr = decode(&l.parts)
		l.parts = nil
	})
	return l.value, l.decodeErr
}

// source returns the body for sending it to another agent.
func (l *Large) source() *Source {
	return &Source{Size: l.size, Write: func(w io.Writer) error {
		for _, part := range l.parts {
			if _, err := w.Write(part); err != nil {
				return err
			}
		}
		runtime.KeepAlive(l) // so that later calls can still share the body
		return nil
	}}
}

// join adds a call to those that wait for the transfer. It returns false if the transfer has failed.
func (l *Large) join(r *QueryRequest) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return false
	}
	l.callers[r] = struct{}{}
	return true
}

// leave reverses join. It cancels an unfinished transfer if no other call waits for it.
func (l *Large) leave(r *QueryRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.callers, r)
	if len(l.callers) == 0 && l.cancel != nil {
		l.err = context.Canceled
		l.cancel()
	}
}

// transfer receives the rest of the body, whose first part has already arrived.
func (l *Large) transfer(stream grpc.ClientStream, first []byte) {
	parts, missing := net.Buffers{first}, l.size-len(first)
	var err error
	for missing > 0 {
		var part []byte
		if part, err = receivePart(stream, missing); err != nil {
			break
		}
		parts, missing = append(parts, part), missing-len(part)
		l.received.Store(int64(l.size - missing))
		l.mu.Lock()
		for r := range l.callers {
			r.progress()
		}
		l.mu.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel()
	l.cancel, l.err = nil, err
	if err == nil {
		l.parts = parts
	}
	close(l.done)
}

// receivePart receives the next part of a body that still lacks the given number of bytes.
func receivePart(stream grpc.ClientStream, missing int) ([]byte, error) {
	var in message
	if err := stream.RecvMsg(&in); errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: the response ends with %d bytes remaining", errMalformed, missing)
	} else if err != nil {
		return nil, err
	}
	defer in.free()
	p, err := decodeReply(in.first())
	switch {
	case err != nil:
		return nil, err
	case p.kind == replyError:
		return nil, p.err
	case p.kind != replyPart:
		return nil, unexpectedMessage(p.kind)
	}
	part := in.copyFrom(p.part)
	return part, checkPart(len(part), missing)
}

// largeKey identifies the bodies that calls on one connection may share.
type largeKey struct {
	query   [sha256.Size]byte
	digest  Digest
	sharing Sharing
}

// largeTable finds the large bodies of one connection that are still in use. It holds only weak
// pointers, so it keeps no body in memory and needs no limit. The zero value is ready to use.
type largeTable struct {
	mu     sync.Mutex
	bodies map[largeKey]weak.Pointer[Large]
}

// share joins r to an existing body with the given key, and returns that body. If there is none, it
// records and returns own.
func (t *largeTable) share(key largeKey, r *QueryRequest, own *Large) *Large {
	t.mu.Lock()
	defer t.mu.Unlock()
	if found := t.bodies[key].Value(); found != nil && found.join(r) {
		return found
	}
	if t.bodies == nil {
		t.bodies = map[largeKey]weak.Pointer[Large]{}
	}
	t.bodies[key] = weak.Make(own)
	runtime.AddCleanup(own, func(collected weak.Pointer[Large]) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.bodies[key] == collected {
			delete(t.bodies, key)
		}
	}, t.bodies[key])
	return own
}

// receiveLarge returns the body whose first message is head. first holds the part of the body from
// that message. If another call has the same body, or is receiving it, receiveLarge cancels its own
// stream and shares that body.
func (c *Client) receiveLarge(ctx context.Context, s *replyStream, r *QueryRequest, head reply, first []byte) (_ *Large, err error) {
	limit := c.memory.Limit()
	if int64(head.total) > limit.Response() {
		return nil, &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"the response has %d bytes, but agent %s accepts at most %d, because its memory limit is %d bytes (%s); request less data, or ask a server that stores the data",
			head.total, c.cfg.ID, limit.Response(), limit.Bytes, limit.Source)}
	}
	turn := &hedgeTurn{overtaken: make(chan struct{})}
	if r.Hedge != nil && int64(head.total) > limit.HedgedResponse() {
		if !r.Hedge.acquire(ctx, turn, r) {
			return nil, ctx.Err()
		}
		defer func() {
			if err != nil { // after a success, the other attempts must wait until the caller cancels them
				r.Hedge.release()
			}
		}()
	}
	// The transfer must continue for the other calls that share it, even if this call is canceled.
	if !s.detach() {
		return nil, ctx.Err()
	}
	own := &Large{size: head.total, digest: head.digest, done: make(chan struct{}), cancel: s.cancel, callers: map[*QueryRequest]struct{}{r: {}}}
	l := own
	if head.digest != (Digest{}) {
		l = s.conn.large.share(largeKey{sha256.Sum256(r.Query), head.digest, r.Sharing}, r, own)
	}
	defer l.leave(r)
	turn.body.Store(l)
	if l == own {
		go l.transfer(s.ClientStream, first)
	} else {
		s.cancel()
	}
	select {
	case <-l.done:
		return l, l.err
	case <-turn.overtaken:
		return nil, errOvertaken
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
