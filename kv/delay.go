package kv

import (
	"encoding/binary"
	"iter"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// MinTimedDelay is the shortest lock delay that the leader times. Shorter ones would be lengthened
// noticeably by the log entry that ends them, and clients use them in place of no delay.
const MinTimedDelay = time.Second

// Delay keeps a key from being locked after the end of the session that held it.
type Delay struct {
	Key string `codec:"Key"`
	// Until is when it ends by the leader's time, in Unix milliseconds.
	Until int64 `codec:"Until"`
	// Length is set for a delay that only [EndDelays] ends, so that no wall clock affects it. Until
	// is then an estimate, and Index is the change that began the delay.
	Length time.Duration `codec:"Length,omitempty"`
	Index  uint64        `codec:"Index,omitempty"`
}

// EndDelays is the leader's command that ends lock delays, unless they were replaced.
type EndDelays struct {
	Delays []Delay `codec:"Delays"`
}

// Delays yields all lock delays, including some that are over, and adds them to the watch.
func (t Table) Delays(w *mvcc.Watch) iter.Seq[Delay] {
	return func(yield func(Delay) bool) {
		t.delays.Prefix("", w)(func(_ string, d *Delay) bool { return yield(*d) })
	}
}

// EndDelays applies an [EndDelays].
func (x *Txn) EndDelays(c *EndDelays) {
	for _, d := range c.Delays {
		if have, ok := x.delays.Get(d.Key); ok && *have == d {
			x.removeDelay(d.Key)
		}
	}
}

// TimeDelays gives a Length to the delays that this change begins.
func (x *Txn) TimeDelays() { x.timedDelays = true }

// UntimeDelays makes all delays end at their estimate.
func (x *Txn) UntimeDelays() {
	for _, p := range x.delays.Prefix("") {
		x.removeDelay(p.Row.Key)
		x.putDelay(&Delay{Key: p.Row.Key, Until: p.Row.Until})
	}
}

// ShiftDelays adds milliseconds to the end of all delays, when the state's time is reset.
func (x *Txn) ShiftDelays(by int64) {
	for _, p := range x.delays.Prefix("") {
		d := *p.Row
		d.Until = max(d.Until+by, 0)
		x.removeDelay(d.Key)
		x.putDelay(&d)
	}
}

// InheritDelays protects the clients of a table that this one replaces, and whose time was oldAt.
// Its lock delays start again, and a session that loses a lock causes its delay.
func (x *Txn) InheritDelays(old Table, oldAt int64, delayOf func(session string) time.Duration) {
	for d := range old.Delays(nil) {
		if left := max(d.Length, time.Duration(d.Until-oldAt)*time.Millisecond); left > 0 {
			x.beginDelay(d.Key, left)
		}
	}
	for _, was := range old.held.From("") {
		if e, ok := x.entries.Get(was.Key); ok && e.Session == was.Session {
			continue
		}
		if delay := delayOf(was.Session); delay > 0 {
			x.beginDelay(was.Key, delay)
		}
	}
}

func (x *Txn) beginDelay(key string, length time.Duration) {
	d := &Delay{Key: key, Until: x.at + length.Milliseconds()}
	if x.timedDelays && length >= MinTimedDelay {
		d.Length, d.Index = length, x.index
	}
	x.removeDelay(key)
	x.putDelay(d)
}

// remainingDelay returns how long a key cannot be locked yet.
func (x *Txn) remainingDelay(key string) time.Duration {
	d, ok := x.delays.Get(key)
	if !ok {
		return 0
	}
	left := time.Duration(d.Until-x.at) * time.Millisecond
	if d.Length > 0 {
		return min(max(left, time.Millisecond), d.Length)
	}
	return left
}

func endKey(d *Delay) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(d.Until))) + d.Key
}

func (x *Txn) putDelay(d *Delay) {
	x.delays.Set(d.Key, d)
	if d.Length == 0 {
		x.delaysByEnd.Set(endKey(d), d)
	}
}

func (x *Txn) removeDelay(key string) {
	if old, ok := x.delays.Delete(key); ok {
		x.delaysByEnd.Delete(endKey(old))
	}
}

// removeExpiredDelays removes the delays that are over by the time of this change.
func (x *Txn) removeExpiredDelays() {
	for {
		first, ok := x.delaysByEnd.First("")
		if !ok || first.Until > x.at {
			return
		}
		x.removeDelay(first.Key)
	}
}
