package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// attemptHead is the part of a request's header that carries a write's ID and expiry; see
// [attempt.Attempt]. The zero value is not sent.
type attemptHead struct {
	expires, repeat bool
	id              attempt.ID
	expiry, began   serverTime
	after           uint64
}

// append appends h to the request in b. flags is the offset of the request's flags byte in b.
func (h *attemptHead) append(b []byte, flags int) []byte {
	if h.expires {
		b[flags] |= requestExpires
		b = append(h.expiry.append(b), h.id[:]...)
	}
	if h.repeat {
		b[flags] |= requestRepeat
		b = binary.AppendUvarint(h.began.append(b), h.after)
	}
	return b
}

func (r *reader) attemptHead(flags byte) (h attemptHead) {
	h.expires = flags&requestExpires != 0
	if h.expires {
		h.expiry = r.serverTime()
		for i := range h.id {
			h.id[i] = r.byte()
		}
	}
	h.repeat = flags&requestRepeat != 0
	if h.repeat {
		h.began, h.after = r.serverTime(), r.uvarint()
	}
	return h
}

// attemptOf returns the attempt that a request has carried, or the zero value if there is none.
func (s *Server) attemptOf(h *attemptHead) attempt.Attempt {
	if !h.expires {
		return attempt.Attempt{}
	}
	return attempt.Attempt{ID: h.id, Expiry: s.local(h.expiry), Repeat: h.repeat, Began: s.local(h.began), After: new(h.after)}
}

// expiringCall is a call with side effects, which the server refuses after its expiry.
type expiringCall struct {
	to        string
	head      *request
	attempt   attempt.Attempt
	size      int
	monitored bool
	do        func(*clientConn) error
}

// callExpiring makes a call that the server must reject after an expiry time.
//
// If another agent has set the expiry, callExpiring passes it on and makes the call once.
// Otherwise it chooses the expiry itself, and sends the call again with more time if the server
// rejects it as expired. In that case, it also delays an error with an unknown outcome until the
// expiry, after which the call can no longer begin to take effect.
func (c *Client) callExpiring(ctx context.Context, call expiringCall) error {
	a := call.attempt
	if a.Inherited() {
		_, err := c.sendExpiring(ctx, call, 0)
		return err
	}
	lifetime := c.firstLifetime(call)
	for sends := 1; ; sends++ {
		sent := time.Now()
		expiry, err := c.sendExpiring(ctx, call, lifetime)
		if mvcc.CodeOf(err) != mvcc.Expired || a.Kind == attempt.Shared {
			if outcomeUnknown(err) && a.Kind != attempt.Renewal {
				<-time.After(time.Until(expiry)) // even if ctx is done, because the caller may write again
			}
			return err
		}
		if sends == maxWriteSends {
			return &mvcc.Error{Code: mvcc.RetryLater, Text: fmt.Sprintf(
				"the leader did not accept the write within %v in the last of %d attempts: nothing was changed", lifetime.Round(time.Millisecond), sends)}
		}
		lifetime = min(2*max(lifetime, time.Since(sent)), maxWriteLifetime)
	}
}

// firstLifetime returns the lifetime of a call's first attempt, without the round trips.
func (c *Client) firstLifetime(call expiringCall) time.Duration {
	lifetime := min(writeLifetime*time.Duration(c.TimeoutFactor()), longWriteLifetime)
	if call.head.datacenter != "" {
		lifetime = longWriteLifetime
	}
	return lifetime + time.Duration(call.size)*time.Second/writeRate
}

// sendExpiring makes a call once, and returns its expiry on this agent's clock. The expiry is zero
// if the call was not sent or does not expire.
func (c *Client) sendExpiring(ctx context.Context, call expiringCall, lifetime time.Duration) (expiry time.Time, _ error) {
	a, heldBack, began := &call.attempt, false, time.Now()
	err := c.call(ctx, call.to, call.head, call.size, call.monitored, func(conn *clientConn) error {
		var place *windowPlace
		// The lifetime of an inherited or urgent write has already begun, so that it must not wait.
		if call.size > MaxMessageBytes && !a.Inherited() && !a.Urgent() {
			var err error
			if place, err = conn.windows.of(call.head.datacenter).enter(ctx, call.size); err != nil {
				heldBack = true
				return err
			}
			defer place.leave()
		}
		// The conversion of the expiry to the server's clock subtracts an allowance for drift,
		// which grows with the age of the clock sample. A write that expires soon therefore needs a
		// recent sample, or the allowance would use up its time.
		sample, err := conn.sampleClock(ctx, min(maxSampleAge, 2*time.Until(expiryOf(ctx, a, lifetime))))
		if err == nil { // the client may have given up during a slow dial or ping
			err = attempt.Client(ctx).Err()
		}
		if a.Urgent() {
			lifetime -= time.Since(began)
		}
		if err != nil {
			heldBack = true
			return err
		}
		transit := 2*sample.roundTrip + flowControlTime(call.size, min(sample.roundTrip, conn.raw.roundTrip))
		if lifetime += transit; place != nil {
			lifetime = max(lifetime, place.lifetime(c.firstLifetime(call)+transit))
		}
		expiry = expiryOf(ctx, a, lifetime)
		call.head.attempt = headOf(a, sample, expiry, call.head.datacenter == "")
		if err = call.do(conn); mvcc.CodeOf(err) == mvcc.Expired {
			conn.clock.Store(nil) // discard the sample, because a clock may have jumped
		}
		return err
	})
	if heldBack {
		if l, ok := errors.AsType[*lost](err); ok {
			err = l.err
		}
		err = &unsent{err}
	}
	return expiry, err
}

// flowControlTime returns how long a request of the given size may wait for flow control. A server
// accepts one message at a time, so each further message costs a round trip. TCP's slow start can
// cost a second round trip.
func flowControlTime(size int, roundTrip time.Duration) time.Duration {
	return min(2*time.Duration(size/MaxMessageBytes)*roundTrip, maxWriteLifetime)
}

// expiryOf returns when an attempt that is sent now expires. That is never after the deadline of ctx.
func expiryOf(ctx context.Context, a *attempt.Attempt, lifetime time.Duration) time.Time {
	if a.Inherited() {
		return a.Expiry.Earliest()
	}
	expiry := time.Now().Add(lifetime)
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(expiry) {
		return deadline
	}
	return expiry
}

// headOf encodes an attempt for a server, with its times converted to that server's clocks. local
// is true if the write stays in this datacenter, because log indexes are meaningful only there.
//
// For a local attempt that is not a repetition, headOf also stores the server's log index in
// *a.After. The write has not taken effect yet, so its entry will have a higher index. That index
// can be up to maxSampleAge old, so if the leader lacks the results of the entries since then, a
// repeated write's outcome is unknown.
func headOf(a *attempt.Attempt, sample *clockSample, expiry time.Time, local bool) attemptHead {
	h := attemptHead{expires: true, id: a.ID, expiry: sample.convert(expiry), repeat: a.Repeat}
	switch {
	case a.Repeat && local:
		h.began, h.after = sample.convert(a.Began.Earliest()), *a.After
	case a.Repeat:
		h.began = sample.convert(a.Began.Earliest())
	case local && a.After != nil:
		*a.After = sample.index
	}
	return h
}

// outcomeUnknown reports whether a call may still be on its way to the leader after it failed with err.
func outcomeUnknown(err error) bool {
	coded, ok := errors.AsType[*mvcc.Error](err)
	return err != nil && !Unsent(err) && (!ok || coded.Code == mvcc.Timeout)
}
