package kv

import (
	"fmt"
	"time"
)

// lock writes an entry and has it held by a session, which must exist. One that holds it
// already goes on holding it under the same fence.
func (x *Txn) lock(o *TxnOp) error {
	old, ok := x.entries.Get(o.Key)
	e := &Entry{Key: o.Key, Value: o.Value, Flags: o.Flags, Session: o.Session, Fence: x.index, LockIndex: 1,
		Version: 1, CreateIndex: x.index, ModifyIndex: x.index}
	if ok {
		e.Version, e.CreateIndex, e.LockIndex = old.Version+1, old.CreateIndex, old.LockIndex+1
	}
	switch {
	case ok && old.Session == o.Session:
		e.Fence, e.LockIndex = old.Fence, old.LockIndex
		if x.unchanged(old, e) {
			return nil
		}
	case ok && old.Session != "":
		return fmt.Errorf("failed to lock key %q, lock is already held", o.Key)
	default:
		if left := x.remainingDelay(o.Key); left > 0 {
			return fmt.Errorf("failed to lock key %q due to lock delay, which ends in %v", o.Key, left)
		}
		x.removeDelay(o.Key)
	}
	x.put(e)
	return nil
}

// unlock writes an entry that a session holds, which does not hold it any more.
func (x *Txn) unlock(o *TxnOp) error {
	old, ok := x.entries.Get(o.Key)
	if !ok || old.Session == "" || old.Session != o.Session {
		return fmt.Errorf("failed to unlock key %q, lock isn't held, or is held by another session", o.Key)
	}
	x.put(old.unlocked(x.index, o.Value, o.Flags))
	return nil
}

// Write carries out a [Write]. It returns whether it was, and the fence of a key that was
// locked. The session that locks must exist.
func (x *Txn) Write(c *Write) (done bool, fence uint64) {
	if c.Lock != "" {
		if lock, _ := x.entries.Get(c.Lock); lock.checkFence(c.Lock, c.Fence) != nil {
			return false, 0
		}
	}
	x.ttl = c.Life
	defer func() { x.ttl = 0 }()
	shown, err := x.Do(&c.Op)
	if err != nil {
		return false, 0
	}
	if c.Op.Verb == VerbLock {
		fence = shown[0].Fence
	}
	return true, fence
}

// checkFence returns an error unless an entry, which may be nil, is held under a fence.
func (e *Entry) checkFence(key string, fence uint64) error {
	switch {
	case e == nil || e.Session == "":
		return fmt.Errorf("failed fence check for key %q, the key is not locked", key)
	case e.Fence != fence:
		return fmt.Errorf("failed fence check for key %q, its fencing token is %d, not %d", key, e.Fence, fence)
	}
	return nil
}

// unlocked is what follows an entry: nobody holds it.
func (e *Entry) unlocked(index uint64, value []byte, flags uint64) *Entry {
	return &Entry{Key: e.Key, Value: value, Flags: flags, LockIndex: e.LockIndex, Version: e.Version + 1,
		CreateIndex: e.CreateIndex, ModifyIndex: index}
}

// SessionGone releases the keys that a session held, or deletes them. For a while after that
// nobody can lock them, so that who held them has the time to notice.
func (x *Txn) SessionGone(session string, deletes bool, delay time.Duration) {
	for _, p := range x.held.Prefix(heldKey(session, "")) {
		e := p.Row
		if deletes {
			x.Delete(&Delete{Key: e.Key})
		} else {
			free := e.unlocked(x.index, e.Value, e.Flags)
			free.copyTTL(e)
			x.put(free)
		}
		if delay > 0 {
			x.beginDelay(e.Key, delay)
		}
	}
	x.removeExpiredDelays()
}

// Refence gives all keys that are held the fence of this change, so that none that was given
// before holds any more.
func (x *Txn) Refence() {
	for _, p := range x.held.Prefix("") {
		e := *p.Row
		e.Fence = x.index
		x.replace(p.Row, &e)
	}
}

func heldKey(session, key string) string { return session + "\x00" + key }

// updateDerived keeps the indexes of entries when one takes the place of another; either may be nil.
func (x *Txn) updateDerived(old, now *Entry) {
	switch {
	case now != nil && now.Life != 0:
		x.withTTL.Set(now.Key, now)
	case old != nil && old.Life != 0:
		x.withTTL.Delete(old.Key)
	}
	if old != nil && old.Session != "" && (now == nil || now.Session != old.Session) {
		x.held.Delete(heldKey(old.Session, old.Key))
	}
	if now != nil && now.Session != "" {
		x.held.Set(heldKey(now.Session, now.Key), now)
	}
}
