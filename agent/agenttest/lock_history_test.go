package agenttest

import (
	"strings"
	"testing"
	"time"
)

// TestLockHistoryCheck verifies that Check accepts valid lock histories and rejects impossible
// ones, such as those of a server that ignores fencing tokens.
func TestLockHistoryCheck(t *testing.T) {
	type ops []LockOp
	at := func(call, back int, o LockOp) LockOp {
		o.Lock, o.Call, o.Return = "l", time.Duration(call), time.Duration(back)
		return o
	}
	acquire := func(call, back int, session string, fence uint64) LockOp {
		return at(call, back, LockOp{Kind: Acquire, Session: session, Fence: fence, OK: fence > 0})
	}
	release := func(call, back int, session string, ok bool) LockOp {
		return at(call, back, LockOp{Kind: Release, Session: session, OK: ok})
	}
	end := func(call, back int, session string) LockOp {
		return at(call, back, LockOp{Kind: EndSession, Session: session})
	}
	write := func(call, back int, fence uint64, value string, ok bool) LockOp {
		return at(call, back, LockOp{Kind: Write, Fence: fence, Value: value, OK: ok})
	}
	both := func(call, back int, fence uint64, value string, index uint64) LockOp {
		return at(call, back, LockOp{Kind: WriteBoth, Fence: fence, Value: value, OK: true, Index: index})
	}
	writeIf := func(call, back int, fence uint64, was, value string, ok bool) LockOp {
		return at(call, back, LockOp{Kind: WriteIf, Fence: fence, Was: was, Value: value, OK: ok})
	}
	look := func(call, back int, session, data, copy string, index uint64) LockOp {
		return at(call, back, LockOp{Kind: LookAtAll, Session: session, Got: data, Copy: copy, Index: index})
	}
	maybe := func(o LockOp) LockOp { o.Outcome = Unknown; return o }
	const wrong = "the lock is not linearizable"
	for _, c := range []struct {
		name string
		ops  ops
		want string // a part of the expected error, or empty for none
	}{
		{"one after the other", ops{acquire(0, 1, "a", 5), write(2, 3, 5, "x", true), release(4, 5, "a", true), acquire(6, 7, "b", 9), write(8, 9, 5, "y", false)}, ""},
		{"a session that ended by itself", ops{acquire(0, 1, "a", 5), acquire(6, 7, "b", 9), write(8, 9, 5, "y", false)}, ""},
		{"a session that was ended", ops{acquire(0, 1, "a", 5), end(2, 3, "a"), write(4, 5, 5, "x", false), acquire(6, 7, "b", 9)}, ""},
		{"two have the lock", ops{acquire(0, 1, "a", 5), acquire(2, 3, "b", 9), at(4, 5, LockOp{Kind: LookAtLock, Session: "a", Fence: 5})}, wrong},
		{"a fence that is not greater", ops{acquire(0, 1, "a", 5), end(2, 3, "a"), acquire(4, 5, "b", 4)}, wrong},
		{"one fence for two", ops{acquire(0, 1, "a", 5), end(2, 3, "a"), acquire(4, 5, "b", 5)}, "one fence for two sessions"},
		{"a stale write", ops{acquire(0, 1, "a", 5), acquire(2, 3, "b", 9), write(4, 5, 5, "x", true)}, wrong},
		{"a stale write that was under way", ops{acquire(0, 1, "a", 5), both(1, 5, 5, "x", 10), acquire(2, 3, "b", 9)}, "a stale write was accepted"},
		{"a write before the lock was lost", ops{acquire(0, 1, "a", 5), both(1, 5, 5, "x", 8), acquire(2, 3, "b", 9)}, ""},
		{"a stale write of unknown outcome", ops{acquire(0, 1, "a", 5), acquire(2, 3, "b", 9), maybe(write(4, 5, 5, "x", false)), look(6, 7, "b", "x", "", 12)}, "a stale write was accepted"},
		{"a write after the end of the session", ops{acquire(0, 1, "a", 5), end(2, 3, "a"), write(4, 5, 5, "x", true)}, wrong},
		{"a write that was refused for nothing", ops{acquire(0, 1, "a", 5), write(2, 3, 5, "x", false), write(4, 5, 5, "y", true)}, wrong},
		{"an exchange", ops{acquire(0, 1, "a", 5), writeIf(2, 3, 5, "", "x", true), writeIf(4, 5, 5, "", "y", false), writeIf(6, 7, 5, "x", "z", true)}, ""},
		{"an exchange of something else", ops{acquire(0, 1, "a", 5), write(2, 3, 5, "x", true), writeIf(4, 5, 5, "", "y", true)}, wrong},
		{"half a transaction", ops{acquire(0, 1, "a", 5), both(2, 9, 5, "x", 7), look(3, 4, "a", "x", "", 7)}, wrong},
		{"a whole transaction", ops{acquire(0, 1, "a", 5), both(2, 9, 5, "x", 7), look(3, 4, "a", "", "", 0), look(5, 6, "a", "x", "x", 7)}, ""},
		{"released by another", ops{acquire(0, 1, "a", 5), release(2, 3, "b", true)}, wrong},
		{"refused though it is free", ops{acquire(0, 1, "a", 5), release(2, 3, "a", true), acquire(4, 5, "b", 0)}, wrong},
		{"taken by somebody who does not know", ops{maybe(acquire(0, 1, "a", 0)), acquire(2, 3, "b", 0), look(4, 5, "a", "", "", 0)}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := NewHistory()
			for _, o := range c.ops {
				h.AddLock(o)
			}
			err := h.Check()
			switch {
			case c.want == "" && err != nil:
				t.Errorf("found: %v", err)
			case c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), c.want)):
				t.Errorf("found: %v\nwant: %s", err, c.want)
			}
		})
	}
}
