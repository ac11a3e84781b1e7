package consensus

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/loop"
)

// Fault describes a failure of the disk that holds the Raft data: a call to a store has either
// failed, or has been blocked for longer than HangLimit.
type Fault struct {
	// Call describes the operation, for example "storing entry 7".
	Call string
	// Path is the Raft directory, or "memory".
	Path string
	// Err is the error of the call, or nil if the call hangs.
	Err error
	// Age is how long the call has been blocked, if it hangs.
	Age time.Duration
}

// Error names the call, and says why it failed or how long it has been blocked.
func (f *Fault) Error() string {
	if f.Err == nil {
		return fmt.Sprintf("the disk is unresponsive: %s in %s has not returned for %v", f.Call, f.Path, f.Age.Round(100*time.Millisecond))
	}
	return fmt.Sprintf("disk failure: %s in %s: %v", f.Call, f.Path, f.Err)
}

// Unwrap returns the error of the call, or nil if the call hangs.
func (f *Fault) Unwrap() error { return f.Err }

// storeCall describes one call to the log store or the stable store.
type storeCall struct {
	verb        string
	first, last uint64 // the range of entries, for a call to the log store
	key         string // the key, for a call to the stable store
	began       time.Time

	// prev and next link the calls in progress, from the oldest to the newest.
	prev, next *storeCall
}

// String describes the call for messages, for example "storing entries 3 to 5".
func (c *storeCall) String() string {
	switch {
	case c.key != "":
		return c.verb + " " + c.key
	case c.first == 0:
		return c.verb
	case c.first == c.last:
		return fmt.Sprintf("%s entry %d", c.verb, c.first)
	}
	return fmt.Sprintf("%s entries %d to %d", c.verb, c.first, c.last)
}

// diskWatch detects a hung disk. It tracks the store calls that are in progress, and reports when
// the oldest has been blocked for longer than HangLimit.
type diskWatch struct {
	path string
	// hung is the oldest call in progress if that call is older than HangLimit, and nil otherwise.
	hung atomic.Pointer[storeCall]
	// changed receives a signal when the disk begins to hang or recovers.
	changed chan struct{}

	mu             sync.Mutex
	oldest, newest *storeCall // the ends of the list of calls in progress
	timer          *time.Timer
	armed          bool // whether the timer will fire
}

func newDiskWatch(path string) *diskWatch {
	return &diskWatch{path: path, changed: make(chan struct{}, 1)}
}

// begin records the start of a store call. The caller must pass the result to [diskWatch.end].
func (w *diskWatch) begin(call storeCall) *storeCall {
	call.began = time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.arm(HangLimit)
	call.prev, call.next = w.newest, nil
	if w.newest == nil {
		w.oldest = &call
	} else {
		w.newest.next = &call
	}
	w.newest = &call
	return &call
}

// end records that a store call has returned.
func (w *diskWatch) end(call *storeCall) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if call.prev == nil {
		w.oldest = call.next
	} else {
		call.prev.next = call.next
	}
	if call.next == nil {
		w.newest = call.prev
	} else {
		call.next.prev = call.prev
	}
	if call == w.hung.Load() {
		w.checkOldest()
	}
}

// arm schedules the timer to fire after the given delay, unless it is already scheduled. When the
// timer fires, checkOldest schedules it again for the time that the oldest call has left. Most
// calls therefore do not have to reset the timer.
func (w *diskWatch) arm(after time.Duration) {
	switch {
	case w.armed:
		return
	case w.timer == nil:
		w.timer = time.AfterFunc(after, w.onTimer)
	default:
		w.timer.Reset(after)
	}
	w.armed = true
}

// onTimer is the timer's callback. It checks whether the oldest call hangs.
func (w *diskWatch) onTimer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.armed = false
	w.checkOldest()
}

// checkOldest updates w.hung from the age of the oldest call, and signals w.changed if the disk has
// begun to hang or has recovered. The caller must hold w.mu.
func (w *diskWatch) checkOldest() {
	var hung *storeCall
	if w.oldest != nil {
		if left := HangLimit - time.Since(w.oldest.began); left > 0 {
			w.arm(left)
		} else {
			hung = w.oldest
		}
	}
	before := w.hung.Swap(hung)
	if (before == nil) == (hung == nil) {
		return
	}
	w.notify()
}

// notify signals w.changed without blocking.
func (w *diskWatch) notify() { loop.Wake(w.changed) }

// close stops the detection of hung calls.
func (w *diskWatch) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.armed = true // keeps arm from scheduling the timer again
	if w.timer != nil {
		w.timer.Stop()
	}
}

// hanging returns a Fault for the call that hangs, or nil if none does.
func (w *diskWatch) hanging() *Fault {
	call := w.hung.Load()
	if call == nil {
		return nil
	}
	return &Fault{Call: call.String(), Path: w.path, Age: time.Since(call.began)}
}

// failing returns a Fault for a call that failed with err.
func (w *diskWatch) failing(call storeCall, err error) *Fault {
	return &Fault{Call: call.String(), Path: w.path, Err: err}
}

// healthy reports whether the disk allows this server to act as leader: no call hangs, and the last
// append succeeded. The second condition is needed because after a failed append, Raft returns the
// error before it steps down.
func (s *stores) healthy() bool { return s.watch.hung.Load() == nil && s.entries.fault.Load() == nil }

// blocked returns a Fault if Raft is blocked on the disk, either because a call hangs or because a
// failed log update is being retried. Otherwise it returns nil.
func (s *stores) blocked() *Fault {
	if hanging := s.watch.hanging(); hanging != nil {
		return hanging
	}
	return s.entries.stuck.Load()
}

// Fault returns the current failure of the disk that holds the Raft data, or nil. During such a
// failure, this server is not the leader or is about to lose its leadership. A failed write is
// reported until a later write succeeds.
func (n *Node) Fault() *Fault {
	s := n.stores
	if halted := s.blocked(); halted != nil {
		return halted
	}
	if failing := s.votes.fault.Load(); failing != nil {
		return failing
	}
	return s.entries.fault.Load()
}

// withFault adds the current disk fault to err, unless there is none or err already wraps one.
func (n *Node) withFault(err error) error {
	if _, ok := errors.AsType[*Fault](err); ok {
		return err
	}
	fault := n.Fault()
	if fault == nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, fault)
}
