package agenttest

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// LockKind is the type of a [LockOp].
type LockKind int

// The kinds of lock operations. Each session acquires at most one lock, and only once.
const (
	// Acquire acquires the lock for Session, and receives the fencing token Fence.
	Acquire LockKind = iota
	// Release releases the lock if Session holds it.
	Release
	// Write sets the lock's data key to Value, if the lock is held with the fencing token Fence.
	Write
	// WriteIf is like Write, but also requires the data key's current value to be Was.
	WriteIf
	// WriteBoth is like Write, but also writes Value to the copy key in the same transaction.
	WriteBoth
	// LookAtLock reads the lock's holder into Session, and its fencing token into Fence. Both are
	// zero if the lock is free.
	LookAtLock
	// LookAtAll reads the lock, the data key and the copy key in one transaction.
	LookAtAll
	// EndSession destroys Session, which releases its lock.
	EndSession
)

// LockOp is one client's operation on a lock, or on the two keys that the lock guards: a data key,
// and a copy key that only [WriteBoth] writes.
type LockOp struct {
	Client int
	Agent  string // name of the agent that received the request
	Kind   LockKind
	Lock   string
	// Session is the session that the operation acts on. For LookAtLock and LookAtAll, it is the
	// session that was found holding the lock.
	Session      string
	Fence        uint64
	Value, Was   string
	Call, Return time.Duration // measured from the start of the history
	Outcome      Outcome
	OK           bool // whether the response reported success
	Got, Copy    string
	// Index is the ModifyIndex of the data that was written or read, zero if it is not known.
	Index uint64
}

// String formats the operation for a failure message.
func (o *LockOp) String() string {
	var what string
	switch o.Kind {
	case Acquire:
		what = fmt.Sprintf("acquire by %.8s: %v, fence %d", o.Session, o.OK, o.Fence)
	case Release:
		what = fmt.Sprintf("release by %.8s: %v", o.Session, o.OK)
	case Write, WriteIf, WriteBoth:
		what = fmt.Sprintf("%s %q to %q under fence %d: %v at %d",
			[]string{"write", "write if", "write both"}[o.Kind-Write], o.Was, o.Value, o.Fence, o.OK, o.Index)
	case LookAtLock:
		what = fmt.Sprintf("the lock is held by %.8q under fence %d", o.Session, o.Fence)
	case LookAtAll:
		what = fmt.Sprintf("the lock is held by %.8q, the data is %q and %q at %d", o.Session, o.Got, o.Copy, o.Index)
	case EndSession:
		what = fmt.Sprintf("end of session %.8s", o.Session)
	}
	if o.Outcome == Unknown {
		what += " (outcome unknown)"
	}
	return fmt.Sprintf("%9.4f-%9.4f client %d at %s: %s", o.Call.Seconds(), o.Return.Seconds(), o.Client, o.Agent, what)
}

// AddLock records a completed lock operation.
func (h *History) AddLock(o LockOp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.locks = append(h.locks, &o)
}

// LockSummary counts the operations with locks.
func (h *History) LockSummary() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var taken, written, stale int
	for _, o := range h.locks {
		writes := o.Kind == Write || o.Kind == WriteIf || o.Kind == WriteBoth
		switch {
		case o.Outcome != Done:
		case o.Kind == Acquire && o.OK:
			taken++
		case writes && o.OK:
			written++
		case writes:
			stale++
		}
	}
	return fmt.Sprintf("%d operations with locks: taken %d times, %d writes carried out under a fence and %d not", len(h.locks), taken, written, stale)
}

// checkLocks reports these violations:
//
//   - A write took effect although a higher fencing token than its own had already been issued.
//   - The acquisitions, releases, guarded writes and transactions of a lock are not linearizable.
func checkLocks(f *faults, all []*LockOp) {
	locks := map[string][]*LockOp{}
	for _, o := range all {
		locks[o.Lock] = append(locks[o.Lock], o)
	}
	for lock, ops := range locks {
		checkFences(f, lock, ops)
		switch result, events := locksInOrder(ops); result {
		case porcupine.Ok:
		case porcupine.Unknown:
			f.add("the linearizability check timed out", "%s: within %s for %d operations with the lock", lock, checkTimeout, events)
		default:
			f.add("the lock is not linearizable", "%s:\n%s", lock, describeLock(ops))
		}
	}
}

// checkFences reports writes that were committed after a later holder had acquired the lock. A
// fencing token is the Raft index of its acquisition, so it can be compared with the index of a
// write.
func checkFences(f *faults, lock string, ops []*LockOp) {
	fences := []uint64{}
	holders := map[uint64]string{}
	at := map[string]uint64{} // ModifyIndex of each value that was read
	for _, o := range ops {
		if o.Outcome != Done {
			continue
		}
		if o.Fence > 0 && ((o.Kind == Acquire && o.OK) || o.Kind == LookAtLock) {
			if before, ok := holders[o.Fence]; ok && before != o.Session {
				f.add("one fence for two sessions", "%s: %d for %s and %s", lock, o.Fence, before, o.Session)
			}
			holders[o.Fence] = o.Session
			fences = append(fences, o.Fence)
		}
		if o.Kind == LookAtAll && o.Got != "" {
			at[o.Got] = o.Index
		}
	}
	slices.Sort(fences)
	for _, o := range ops {
		if (o.Kind != Write && o.Kind != WriteIf && o.Kind != WriteBoth) || o.Outcome == Refused || (o.Outcome == Done && !o.OK) {
			continue
		}
		index := cmp.Or(o.Index, at[o.Value])
		next, _ := slices.BinarySearch(fences, o.Fence+1)
		if index > 0 && next < len(fences) && fences[next] < index {
			f.add("a stale write was accepted", "%s: at index %d, though the fence %d had been given: %s", lock, index, fences[next], o)
		}
	}
}

// describeLock formats a lock's most recent operations for a failure message.
func describeLock(ops []*LockOp) string {
	const most = 400
	var b strings.Builder
	for _, o := range ops[max(0, len(ops)-most):] {
		if o.Outcome != Refused {
			fmt.Fprintf(&b, "  %s\n", o)
		}
	}
	return b.String()
}

// locksInOrder checks whether the operations on one lock are linearizable, and also returns how
// many operations it checked.
//
// A session can expire without any client operation. The check therefore adds an EndSession
// operation for each session. That operation may take effect at any time until the session was seen
// to be destroyed, or a later session was seen to hold the lock.
func locksInOrder(ops []*LockOp) (porcupine.CheckResult, int) {
	began, fences := map[string]time.Duration{}, map[string]uint64{}
	for _, o := range ops {
		if o.Kind == Acquire && (o.Outcome == Unknown || (o.Outcome == Done && o.OK)) {
			if at, ok := began[o.Session]; !ok || o.Call < at {
				began[o.Session] = o.Call
			}
		}
		if o.Outcome == Done && o.Fence > 0 && ((o.Kind == Acquire && o.OK) || o.Kind == LookAtLock) {
			fences[o.Session] = o.Fence
		}
	}
	gone := map[string]time.Duration{} // time by which each session had certainly lost the lock
	end := func(session string, at time.Duration) {
		if known, ok := gone[session]; !ok || at < known {
			gone[session] = at
		}
	}
	seen := map[string]time.Duration{} // time by which each value had certainly been written
	see := func(value string, at time.Duration) {
		if known, ok := seen[value]; value != "" && (!ok || at < known) {
			seen[value] = at
		}
	}
	for _, o := range ops {
		if o.Outcome != Done {
			continue
		}
		switch {
		case o.Kind == EndSession:
			end(o.Session, o.Return)
		case o.Kind == Acquire && o.OK, o.Kind == LookAtLock && o.Fence > 0:
			for session, fence := range fences {
				if fence < o.Fence {
					end(session, o.Return)
				}
			}
		case o.Kind == LookAtAll:
			see(o.Got, o.Return)
			see(o.Copy, o.Return)
		}
		if o.Kind == WriteIf && o.OK {
			see(o.Was, o.Return)
		}
	}
	var history []porcupine.Operation
	add := func(client int, in lockInput, call, back time.Duration) {
		history = append(history, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Return: int64(back)})
	}
	for _, o := range ops {
		until := o.Return
		if o.Outcome == Refused || (o.Outcome == Unknown && (o.Kind == LookAtLock || o.Kind == LookAtAll || o.Kind == EndSession)) {
			continue // the EndSession added below covers an unknown outcome
		}
		if o.Outcome == Unknown {
			until = math.MaxInt64
			if at, ok := seen[o.Value]; ok {
				until = at
			}
		}
		add(o.Client, lockInput{o, fences[o.Session]}, o.Call, until)
	}
	for session, at := range began {
		until, ok := gone[session]
		if !ok {
			until = math.MaxInt64
		}
		add(-1, lockInput{&LockOp{Kind: EndSession, Session: session}, 0}, at, until)
	}
	return porcupine.CheckOperationsTimeout(lockModel, history, checkTimeout), len(history)
}

// lockInput is an operation, together with the fencing token that its session received, or zero if
// no client saw that token.
type lockInput struct {
	*LockOp
	sessionFence uint64
}

// lockState is the state of a lock and its guarded keys in lockModel.
type lockState struct {
	holder     string
	fence      uint64 // fencing token of the current holder
	newest     uint64 // highest fencing token issued so far
	data, copy string
}

// lockModel is the sequential specification of a lock and its guarded keys for the linearizability
// checker.
var lockModel = porcupine.Model{
	Init: func() any { return lockState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, o := state.(lockState), input.(lockInput)
		known := o.Outcome == Done
		switch o.Kind {
		case Acquire:
			free := s.holder == ""
			if free || s.holder == o.Session {
				if free {
					if known && o.Fence <= s.newest {
						return false, s
					}
					s.holder, s.fence, s.newest = o.Session, o.sessionFence, max(s.newest, o.sessionFence)
				}
				return !known || (o.OK && o.Fence == s.fence), s
			}
			return !known || !o.OK, s
		case Release:
			holds := s.holder == o.Session
			if holds {
				s.holder, s.fence = "", 0
			}
			return !known || o.OK == holds, s
		case EndSession:
			if s.holder == o.Session {
				s.holder, s.fence = "", 0
			}
			return true, s
		case LookAtLock:
			return o.Session == s.holder && o.Fence == s.fence, s
		case LookAtAll:
			return o.Session == s.holder && o.Got == s.data && o.Copy == s.copy, s
		}
		may := s.holder != "" && s.fence == o.Fence && (o.Kind != WriteIf || s.data == o.Was)
		if may {
			s.data = o.Value
			if o.Kind == WriteBoth {
				s.copy = o.Value
			}
		}
		return !known || o.OK == may, s
	},
}
