package kv

import (
	"encoding/binary"
	"iter"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// MinTimedDelay is the shortest lock delay that the leader ends with a timer and an [EndDelays]
// command. Committing that command would noticeably lengthen a shorter delay, and clients use very
// short delays to mean no delay at all.
const MinTimedDelay = time.Second

// Delay is a lock delay: it prevents a key from being locked for some time after the session that
// held the key has ended. It is stored as a row, so it survives a change of leader.
type Delay struct {
	Key string `codec:"Key"`
	// Until is the time at which the delay ends, by the leader's clock, in Unix milliseconds.
	Until int64 `codec:"Until"`
	// Length is the duration of a timed delay, and zero for other delays. A timed delay ends only
	// with an [EndDelays] command, so a jump of the wall clock cannot affect it. Until is then only
	// an estimate, and Index is the index of the change that started the delay.
	Length time.Duration `codec:"Length,omitempty"`
	Index  uint64        `codec:"Index,omitempty"`
}

// EndDelays is the command with which the leader ends lock delays. A delay is not ended if a newer
// delay of the same key has replaced it.
type EndDelays struct {
	Delays []Delay `codec:"Delays"`
}

// Delays yields all lock delays, and makes w fire when they change. The result can include delays
// that have expired but have not been removed yet.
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

// TimeDelays makes the lock delays that this transaction starts last until the leader ends them
// with [EndDelays]. It affects only delays of at least [MinTimedDelay].
func (x *Txn) TimeDelays() { x.timedDelays = true }

// UntimeDelays makes every lock delay end at its Until time, instead of waiting for an [EndDelays]
// command.
func (x *Txn) UntimeDelays() {
	for _, p := range x.delays.Prefix("") {
		x.removeDelay(p.Row.Key)
		x.putDelay(&Delay{Key: p.Row.Key, Until: p.Row.Until})
	}
}

// ShiftDelays moves the end of every lock delay by a number of milliseconds. It is called when the
// state's time is set back, so that the delays keep their remaining length.
func (x *Txn) ShiftDelays(by int64) {
	for _, p := range x.delays.Prefix("") {
		d := *p.Row
		d.Until = max(d.Until+by, 0)
		x.removeDelay(d.Key)
		x.putDelay(&d)
	}
}

// InheritDelays starts lock delays in a table that replaces the table old, as in a snapshot
// restore. oldAt is the time of old in Unix milliseconds.
//
// The lock delays of old start again. In addition, a key that was locked in old, but is not locked
// by the same session in the new table, gets that session's lock delay. This gives the former
// holder time to notice that it has lost the lock.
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

// remainingDelay returns how much longer a lock delay prevents key from being locked. The result is
// not positive if no delay applies.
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

// removeExpiredDelays removes the lock delays whose Until time has been reached at the time of this
// transaction. Delays that wait for [EndDelays] are not affected.
func (x *Txn) removeExpiredDelays() {
	for {
		first, ok := x.delaysByEnd.First("")
		if !ok || first.Until > x.at {
			return
		}
		x.removeDelay(first.Key)
	}
}
