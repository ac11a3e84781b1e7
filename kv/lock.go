package kv

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// lock writes an entry and locks it for the session o.Session. The caller must have checked that
// the session exists. If the session already holds the lock, it keeps its fencing token.
func (x *Txn) lock(o *TxnOp) error {
	old, ok := x.entries.Get(o.Key)
	e := &Entry{Key: o.Key, Value: o.Value, Flags: o.Flags, Session: o.Session, FencingToken: x.index, LockIndex: 1,
		Version: 1, CreateIndex: x.index, ModifyIndex: x.index}
	if ok {
		e.Version, e.CreateIndex, e.LockIndex = old.Version+1, old.CreateIndex, old.LockIndex+1
	}
	switch {
	case ok && old.Session == o.Session:
		e.FencingToken, e.LockIndex = old.FencingToken, old.LockIndex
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

// unlock writes an entry and releases its lock. It fails unless the session o.Session holds the
// lock.
func (x *Txn) unlock(o *TxnOp) error {
	old, ok := x.entries.Get(o.Key)
	if !ok || old.Session == "" || old.Session != o.Session {
		return fmt.Errorf("failed to unlock key %q, lock isn't held, or is held by another session", o.Key)
	}
	x.put(old.unlocked(x.index, o.Value, o.Flags))
	return nil
}

// Write applies a [Write], and reports whether the operation was executed. For a lock operation, it
// also returns the fencing token, and the caller must have checked that the session exists.
func (x *Txn) Write(c *Write) (done bool, fence uint64) {
	if c.Lock != "" {
		if x.checkFence(c.Lock, c.FencingToken) != nil {
			return false, 0
		}
	}
	x.ttl = c.TTL
	defer func() { x.ttl = 0 }()
	shown, err := x.Do(&c.Op)
	if err != nil {
		return false, 0
	}
	if c.Op.Verb == VerbLock {
		fence = shown[0].FencingToken
	}
	return true, fence
}

// checkFence returns an error unless key is locked with the given fencing token.
func (x *Txn) checkFence(key string, fence uint64) error {
	switch e, ok := x.entries.Get(key); {
	case !ok || e.Session == "":
		return fmt.Errorf("failed fence check for key %q, the key is not locked", key)
	case e.FencingToken != fence:
		return fmt.Errorf("failed fence check for key %q, its fencing token is %d, not %d", key, e.FencingToken, fence)
	}
	return nil
}

// unlocked returns the next version of e, which has the given value and flags, and neither a lock
// nor a TTL.
func (e *Entry) unlocked(index uint64, value []byte, flags uint64) *Entry {
	return &Entry{Key: e.Key, Value: value, Flags: flags, LockIndex: e.LockIndex, Version: e.Version + 1,
		CreateIndex: e.CreateIndex, ModifyIndex: index}
}

// SessionGone releases the keys that an ended session had locked, or deletes them if deletes is
// true. The keys then cannot be locked for the given delay, which gives the former holder time to
// notice that it has lost them.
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

// RenewFencingTokens gives every locked key the index of this transaction as its new fencing token. That
// invalidates all tokens that were issued earlier. A restore calls it, because a lock may have
// changed hands after the snapshot was taken.
func (x *Txn) RenewFencingTokens() {
	for _, p := range x.held.Prefix("") {
		e := *p.Row
		e.FencingToken = x.index
		x.store(&e)
	}
}

func heldKey(session, key string) string { return session + "\x00" + key }

// setIndexed adds an entry to the secondary indexes of locked keys and of keys with a TTL, or
// removes it from them.
func (x *Txn) setIndexed(e *Entry, indexed bool) {
	if e.TTL != 0 {
		mvcc.Load(&x.withTTL, e.Key, e, indexed)
	}
	if e.Session != "" {
		mvcc.Load(&x.held, heldKey(e.Session, e.Key), e, indexed)
	}
}
