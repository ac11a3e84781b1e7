package zktest

import (
	"errors"
	"math/rand/v2"
	"time"
)

// LockTimeout is the session timeout of a workload's lock clients.
const LockTimeout = 2 * time.Second

// PinLock makes the client at an address keep the lock for as long as its server answers. An empty address
// lets the lock circulate again.
func (w *Workload) PinLock(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pinnedTo = address
}

// LockHolder returns the address of the client that believes it holds the lock, or "".
func (w *Workload) LockHolder() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.holder
}

// contend competes for the lock at one address. After a failure, it leaves its session to expire.
func (w *Workload) contend(address string) {
	for w.pause() {
		conn, err := Dial(address, Session{Timeout: LockTimeout}, moveTimeout)
		if err == nil {
			for err == nil && w.pause() {
				err = w.tryLock(conn, address)
			}
			conn.Close()
		}
		if errors.Is(err, errProtocol) {
			w.cancel(err)
		}
	}
}

// tryLock acquires the lock if it is free, holds it for a while, and releases it.
//
// A ZooKeeper client library trusts its session for two thirds of the session timeout after each
// reply. The recorded tenure measures that period from the request instead, so that a delay in this
// process cannot cause a false violation.
func (w *Workload) tryLock(conn *Conn, address string) error {
	trust, sent := conn.Timeout*2/3, w.now()
	reply, err := conn.Do(NewNode(lockPath, Ephemeral, nil))
	if reply.Code == nodeExists {
		return nil
	} else if err != nil {
		return err
	}
	held := tenure{zxid: reply.Stat.Czxid, from: w.now(), until: sent + trust}
	defer w.endTenure(address, &held)
	for w.keepsLock(address) && w.pause() {
		sent = w.now()
		if _, err := conn.Do(Request{Op: Ping}); err != nil {
			return err
		}
		held.until = sent + trust
	}
	held.until = min(held.until, w.now())
	_, err = conn.Do(Request{Op: Delete, Path: lockPath, Version: AnyVersion})
	return err
}

// keepsLock decides whether the client at address keeps holding the lock, and records the decision
// for [Workload.LockHolder].
func (w *Workload) keepsLock(address string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holder = ""
	if w.pinnedTo == address || rand.N(3) > 0 {
		w.holder = address
	}
	return w.holder != ""
}

func (w *Workload) endTenure(address string, held *tenure) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history.tenures = append(w.history.tenures, *held)
	if w.holder == address {
		w.holder = ""
	}
}
