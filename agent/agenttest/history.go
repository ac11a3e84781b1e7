package agenttest

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Kind is the type of an [Op], such as a read or a write.
type Kind int

// The kinds of operations. An empty value represents a missing key.
const (
	Get       Kind = iota
	Put            // sets the key to Value
	CAS            // sets the key to Value if its current value is Was
	Delete         // deletes the key
	DeleteCAS      // deletes the key if its value is Was; succeeds if it is missing
)

// The consistency modes of reads.
const (
	Default    = ""
	Consistent = "consistent"
	Stale      = "stale"
)

// Outcome says whether an operation was executed, as far as its client can tell.
type Outcome int

// The possible outcomes of an operation.
const (
	// Done means that the client received the operation's result.
	Done Outcome = iota
	// Refused means that the client received an error which guarantees that the operation had no
	// effect.
	Refused
	// Unknown means that the operation may have taken effect, or may still take effect later.
	Unknown
)

// Op is one client's operation on one key. No two operations in a [History] may write the same
// value to a key.
type Op struct {
	Client int
	Agent  string // name of the agent that received the request
	Server bool   // whether that agent is a server
	Kind   Kind
	Key    string
	Value  string // value written by a Put or CAS
	Was    string // value that a CAS or DeleteCAS expects to find
	Mode   string // consistency mode of a Get
	// Call and Return are the times of the request and the response, measured from the start of the
	// history.
	Call, Return time.Duration
	Outcome      Outcome
	OK           bool   // whether a CAS or DeleteCAS succeeded
	Got          string // value returned by a Get
	Modified     uint64 // ModifyIndex returned by a Get; zero for a missing key
	Index        uint64 // X-Consul-Index header of the response
}

// String formats the operation for a failure message.
func (o *Op) String() string {
	var what string
	switch o.Kind {
	case Get:
		what = fmt.Sprintf("get %s = %q at %d of %d", strings.TrimSpace(o.Mode), o.Got, o.Modified, o.Index)
	case Put:
		what = fmt.Sprintf("put %q", o.Value)
	case CAS:
		what = fmt.Sprintf("cas %q to %q: %v", o.Was, o.Value, o.OK)
	case Delete:
		what = "delete"
	case DeleteCAS:
		what = fmt.Sprintf("delete-cas %q: %v", o.Was, o.OK)
	}
	if o.Outcome == Unknown {
		what += " (outcome unknown)"
	}
	return fmt.Sprintf("%9.4f-%9.4f client %d at %s: %s", o.Call.Seconds(), o.Return.Seconds(), o.Client, o.Agent, what)
}

// History records the operations of concurrent clients and their results, so that [History.Check]
// can verify them.
type History struct {
	began time.Time

	mu    sync.Mutex
	ops   []*Op
	locks []*LockOp
}

// NewHistory returns an empty history that begins now.
func NewHistory() *History { return &History{began: time.Now()} }

// Now is the time since the history began.
func (h *History) Now() time.Duration { return time.Since(h.began) }

// Add records a completed operation.
func (h *History) Add(o Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, &o)
}

// Len is how many operations were added.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops)
}

// Summary returns a line that counts the operations by kind and outcome.
func (h *History) Summary() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var outcomes [3]int
	modes := map[string]int{}
	writes := 0
	for _, o := range h.ops {
		outcomes[o.Outcome]++
		switch {
		case o.Kind != Get:
			writes++
		case o.Outcome == Done:
			modes[o.Mode]++
		}
	}
	return fmt.Sprintf("%d operations: %d writes, reads answered: %d consistent, %d default, %d stale; %d refused, %d of unknown outcome",
		len(h.ops), writes, modes[Consistent], modes[Default], modes[Stale], outcomes[Refused], outcomes[Unknown])
}

// checkTimeout bounds the linearizability check of one key's operations. If the check has found no
// valid order by then, the history fails.
const checkTimeout = 60 * time.Second

// maxFaults is how many violations of one kind are reported individually. Further violations are
// only counted.
const maxFaults = 5

// faults collects the violations that a check has found.
type faults struct {
	errs   []error
	counts map[string]int
}

// add counts a violation of the given kind. It keeps the message only for the first maxFaults
// violations of each kind.
func (f *faults) add(kind, format string, args ...any) {
	if f.counts == nil {
		f.counts = map[string]int{}
	}
	f.counts[kind]++
	if f.counts[kind] <= maxFaults {
		f.errs = append(f.errs, fmt.Errorf(kind+": "+format, args...))
	}
}

// err returns all violations joined into one error, or nil if there are none.
func (f *faults) err() error {
	for kind, n := range f.counts {
		if n > maxFaults {
			f.errs = append(f.errs, fmt.Errorf("%s: %d times in all", kind, n))
		}
	}
	return errors.Join(f.errs...)
}

// Check returns an error if the history violates one of these guarantees:
//
//   - Every value that is read comes from a write that was not refused, and all readers see the
//     same ModifyIndex for that value.
//   - A client's reads at one server never go back in time, even if they are stale reads.
//   - The writes, consistent reads and default reads of each key are linearizable: each took effect
//     at one instant between its call and its return. A write of unknown outcome took effect at
//     some time after its call, or never.
//   - Lock operations are linearizable too, and no write with an outdated fencing token takes
//     effect; see [LockOp].
//
// Default reads must be linearizable because the leader's lease is shorter than the time for which
// followers have promised not to elect another leader. That holds as long as the servers' clocks
// run at about the same rate. If only the default reads violate linearizability, the error says so.
func (h *History) Check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var f faults
	keys := map[string][]*Op{}
	for _, o := range h.ops {
		keys[o.Key] = append(keys[o.Key], o)
	}
	for key, ops := range keys {
		checkValues(&f, key, ops)
	}
	checkMonotonicReads(&f, h.ops)
	for key, ops := range keys {
		checkOrder(&f, key, ops)
	}
	checkLocks(&f, h.locks)
	return f.err()
}

// checkValues finds values that were never written, that were refused, or that
// were written twice.
func checkValues(f *faults, key string, ops []*Op) {
	written := map[string]*Op{}
	for _, o := range ops {
		if o.Kind == Put || o.Kind == CAS {
			if written[o.Value] != nil {
				f.add("the test is wrong", "%s: %q is written twice", key, o.Value)
			}
			written[o.Value] = o
		}
	}
	at := map[string]uint64{}
	for _, o := range ops {
		if o.Kind != Get || o.Outcome != Done || o.Got == "" {
			continue
		}
		switch by := written[o.Got]; {
		case by == nil:
			f.add("read but never written", "%s: %s", key, o)
		case by.Outcome == Refused || (by.Kind == CAS && by.Outcome == Done && !by.OK):
			f.add("read although it was refused", "%s: %s, written by %s", key, o, by)
		}
		if o.Modified == 0 {
			continue
		}
		if before, ok := at[o.Got]; ok && before != o.Modified {
			f.add("written at two indexes", "%s: %d and %s", key, before, o)
		}
		at[o.Got] = o.Modified
	}
}

// checkMonotonicReads reports reads that return older data than the same client's previous read of
// that key at the same server.
func checkMonotonicReads(f *faults, ops []*Op) {
	type line struct {
		client int
		agent  string
		key    string
	}
	newest := map[line]*Op{}
	for _, o := range ops { // each client's operations are in chronological order
		if o.Kind != Get || o.Outcome != Done || !o.Server {
			continue
		}
		l := line{o.Client, o.Agent, o.Key}
		if before := newest[l]; before != nil {
			seen, now := max(before.Modified, before.Index), max(o.Modified, o.Index)
			if now < seen || (before.Modified > 0 && o.Modified > 0 && o.Modified < before.Modified) {
				f.add("a read went backwards", "%s: %s\n after %s", o.Key, o, before)
			}
		}
		newest[l] = o
	}
}

// checkOrder reports a violation unless the operations on one key are linearizable.
func checkOrder(f *faults, key string, ops []*Op) {
	switch result, events := inOrder(ops, true); result {
	case porcupine.Ok:
	case porcupine.Unknown:
		f.add("the linearizability check timed out", "%s: within %s for %d operations", key, checkTimeout, events)
	default:
		kind := "not linearizable"
		if without, _ := inOrder(ops, false); without == porcupine.Ok {
			kind = "default reads are not linearizable, and all else is"
		}
		f.add(kind, "%s:\n%s", key, describe(ops))
	}
}

// describe formats a key's most recent operations for a failure message. It omits refused
// operations, and stale or failed reads.
func describe(ops []*Op) string {
	const most = 400
	var b strings.Builder
	for _, o := range ops[max(0, len(ops)-most):] {
		if o.Outcome == Refused || (o.Kind == Get && (o.Mode == Stale || o.Outcome != Done)) {
			continue
		}
		fmt.Fprintf(&b, "  %s\n", o)
	}
	return b.String()
}

// inOrder checks whether the operations on one key are linearizable, and also returns how many
// operations it checked. It ignores stale reads, and ignores default reads unless defaults is set.
func inOrder(ops []*Op, defaults bool) (porcupine.CheckResult, int) {
	// Record when each value was first observed. A write of unknown outcome must have taken effect
	// before a client observed its value, which gives that write an end time.
	seen := map[string]time.Duration{}
	see := func(value string, at time.Duration) {
		if first, ok := seen[value]; !ok || at < first {
			seen[value] = at
		}
	}
	for _, o := range ops {
		switch {
		case o.Outcome != Done:
		case o.Kind == Get:
			see(o.Got, o.Return)
		case o.OK:
			see(o.Was, o.Return)
		}
	}
	var history []porcupine.Operation
	for _, o := range ops {
		until := int64(o.Return)
		switch {
		case o.Outcome == Refused, o.Kind == Get && o.Outcome != Done,
			o.Kind == Get && o.Mode == Stale, o.Kind == Get && o.Mode == Default && !defaults:
			continue
		case o.Outcome == Unknown:
			until = math.MaxInt64
			if at, ok := seen[o.Value]; ok && o.Value != "" {
				until = int64(at)
			}
		}
		history = append(history, porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Return: until})
	}
	return porcupine.CheckOperationsTimeout(keyModel, history, checkTimeout), len(history)
}

// keyModel is the sequential specification of one key for the linearizability checker. The model's
// state is the key's value.
var keyModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		now, o := state.(string), input.(*Op)
		switch o.Kind {
		case Get:
			return o.Got == now, now
		case Put:
			return true, o.Value
		case Delete:
			return true, ""
		}
		matches, next := now == o.Was, o.Value
		if o.Kind == DeleteCAS {
			matches, next = matches || now == "", ""
		}
		if !matches {
			next = now
		}
		return o.Outcome == Unknown || matches == o.OK, next
	},
}
