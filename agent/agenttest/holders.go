package agenttest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// lockSlots is how many locks are in use at a time.
	lockSlots = 2
	// holderSessionTTL is the TTL of a lock holder's session. Agents accept such a short TTL only
	// with [HolderSettings].
	holderSessionTTL = time.Second
	// maxHolderPause is the longest time for which a lock holder pauses. Most pauses outlast the
	// session, so the holder loses its lock.
	maxHolderPause = 5 * holderSessionTTL
	// firstHolder is the client ID of the first lock holder. It is higher than the IDs of all other
	// clients.
	firstHolder = 1_000_000
)

// HolderSettings is the configuration that agents need for [Load.StartHolders]. It allows short
// session TTLs.
const HolderSettings = "session_ttl_min = \"1s\"\n"

// StartHolders adds the given number of clients to each agent. They compete for locks, and write
// the keys that the locks guard. A holder sometimes pauses until it loses its lock and then keeps
// writing, which tests the fencing tokens.
func (l *Load) StartHolders(seed uint64, clients int) {
	for i := range lockSlots {
		l.locks = append(l.locks, &slot{name: fmt.Sprintf("%s-lock/%d", l.name, i)})
	}
	for i, t := range l.targets {
		for j := range clients {
			id := firstHolder + i*clients + j
			h := &holder{worker{load: l, target: t, id: id, random: rand.New(rand.NewPCG(seed, uint64(id)))}}
			l.wg.Go(h.run)
		}
	}
}

// holder is a client that takes locks.
type holder struct{ worker }

// run repeatedly acquires a lock and writes under it, until the load is stopped.
func (h *holder) run() {
	for h.load.ctx.Err() == nil {
		h.hold(h.load.locks[h.random.IntN(len(h.load.locks))])
		h.sleepUpTo(refusedPause)
	}
}

// sleepUpTo sleeps for a random time below most, or until the load is stopped.
func (h *holder) sleepUpTo(most time.Duration) {
	sleep(h.load.ctx, time.Duration(h.random.Int64N(int64(most))))
}

// send sends the request for operation o, and decodes the response into answer. It fills in o's
// client, times and outcome, and returns the response headers.
func (h *holder) send(s *slot, o *LockOp, method, path, body string, answer any) http.Header {
	h.load.gate.enter()
	defer h.load.gate.leave()
	ctx, cancel := h.requestContext()
	defer cancel()
	o.Client, o.Agent, o.Call = h.id, h.target.Name, h.load.History.Now()
	_, header, err := h.load.request(ctx, h.target, method, path, strings.NewReader(body), answer)
	o.Return, o.Outcome = h.load.History.Now(), outcomeOf(err)
	if refused, ok := errors.AsType[*refusedError](err); ok {
		switch {
		case refused.status == http.StatusConflict: // a transaction that was rolled back
			o.Outcome = Done
		case strings.Contains(refused.text, "invalid session"):
			o.Outcome = Refused
		}
	}
	if o.Outcome == Unknown {
		s.countUnknown()
	}
	return header
}

// hold tries to acquire the slot's lock. If it succeeds, it keeps writing the guarded keys until
// three writes have failed.
func (h *holder) hold(s *slot) {
	lock := s.key()
	session := h.newSession()
	if session == "" {
		return
	}
	defer h.destroySession(s, lock, session)
	fence, ok := h.acquire(s, lock, session)
	if !ok {
		if h.random.IntN(3) == 0 {
			h.destroyHolderSession(s, lock)
		}
		return
	}
	held := true
	for refused := 0; refused < 3 && h.load.ctx.Err() == nil; {
		switch chance := h.random.IntN(40); {
		case chance == 0:
			h.sleepUpTo(maxHolderPause)
		case chance == 1 && held:
			o := LockOp{Kind: Release, Lock: lock, Session: session}
			h.send(s, &o, http.MethodPut, "/v1/kv/"+lock+"?release="+session, "", &o.OK)
			h.load.History.AddLock(o)
			held = false // keep writing, like a buggy client
		case chance < 8:
			h.readLockAndData(s, lock)
		case chance < 12:
			_ = h.renew(session)
		default:
			if !h.write(s, lock, fence) {
				refused++
			}
		}
		h.sleepUpTo(time.Duration(h.load.think.Load()))
	}
}

// newSession creates a session and returns its ID, or "" on failure. A random half of the sessions
// also end when their node's health check fails.
func (h *holder) newSession() string {
	body := fmt.Sprintf(`{"LockDelay": "0s", "TTL": %q}`, holderSessionTTL)
	if h.random.IntN(2) == 0 {
		body = fmt.Sprintf(`{"LockDelay": "0s", "TTL": %q, "NodeChecks": []}`, holderSessionTTL)
	}
	var created struct{ ID string }
	h.send(&slot{}, &LockOp{}, http.MethodPut, "/v1/session/create", body, &created) // a dummy slot, because this request affects no lock
	return created.ID
}

// renew renews a session's TTL. It returns an error if the session has ended.
func (h *holder) renew(session string) error {
	h.load.gate.enter()
	defer h.load.gate.leave()
	ctx, cancel := h.requestContext()
	defer cancel()
	_, _, err := h.load.request(ctx, h.target, http.MethodPut, "/v1/session/renew/"+session, http.NoBody, nil)
	return err
}

// destroySession destroys a session, which may belong to another client.
func (h *holder) destroySession(s *slot, lock, session string) {
	o := LockOp{Kind: EndSession, Lock: lock, Session: session}
	h.send(s, &o, http.MethodPut, "/v1/session/destroy/"+session, "", nil)
	h.load.History.AddLock(o)
}

// acquire tries to acquire the lock for the session, and returns the fencing token. If the request
// fails, ok is false although the session may hold the lock.
func (h *holder) acquire(s *slot, lock, session string) (fence uint64, ok bool) {
	o := LockOp{Kind: Acquire, Lock: lock, Session: session}
	o.Fence = fenceOf(h.send(s, &o, http.MethodPut, "/v1/kv/"+lock+"?acquire="+session, "", &o.OK))
	h.load.History.AddLock(o)
	return o.Fence, o.Outcome == Done && o.OK
}

// destroyHolderSession destroys the session that holds the lock, without the knowledge of the
// session's client.
func (h *holder) destroyHolderSession(s *slot, lock string) {
	if holder := h.readLock(s, lock, Default); holder != "" {
		h.destroySession(s, lock, holder)
	}
}

func (h *holder) readLock(s *slot, lock, mode string) (holder string) {
	o := LockOp{Kind: LookAtLock, Lock: lock}
	var found []struct{ Session string }
	o.Fence = fenceOf(h.send(s, &o, http.MethodGet, "/v1/kv/"+lock+"?"+mode, "", &found))
	if len(found) > 0 {
		o.Session = found[0].Session
	}
	h.load.History.AddLock(o)
	return o.Session
}

// fenceOf returns the fencing token in a response's headers, or zero if there is none.
func fenceOf(header http.Header) uint64 {
	fence, _ := strconv.ParseUint(header.Get("X-Muster-Fence"), 10, 64) // zero if it is absent
	return fence
}

// dataOf and copyOf are the keys that a lock guards.
func dataOf(lock string) string { return lock + "/data" }
func copyOf(lock string) string { return lock + "/copy" }

// txnResponse is the response body of /v1/txn.
type txnResponse struct {
	Results []struct {
		KV struct {
			Key, Session string
			Value        []byte
			ModifyIndex  uint64
		}
	}
}

// readLockAndData reads the lock and the keys that it guards in one transaction.
func (h *holder) readLockAndData(s *slot, lock string) LockOp {
	o := LockOp{Kind: LookAtAll, Lock: lock}
	var read txnResponse
	h.send(s, &o, http.MethodPut, "/v1/txn?"+modes[h.random.IntN(3)], fmt.Sprintf(
		`[{"KV":{"Verb":"get-or-empty","Key":%q}},{"KV":{"Verb":"get-or-empty","Key":%q}},{"KV":{"Verb":"get-or-empty","Key":%q}}]`,
		lock, dataOf(lock), copyOf(lock)), &read)
	for _, r := range read.Results {
		switch r.KV.Key {
		case lock:
			o.Session = r.KV.Session
		case dataOf(lock):
			o.Got, o.Index = string(r.KV.Value), r.KV.ModifyIndex
		case copyOf(lock):
			o.Copy = string(r.KV.Value)
		}
	}
	h.load.History.AddLock(o)
	return o
}

// write writes the lock's data key under the given fencing token, with a random choice of [Write],
// [WriteIf] and [WriteBoth]. It reports whether the write is known to have succeeded.
func (h *holder) write(s *slot, lock string, fence uint64) bool {
	o := LockOp{Kind: Write + LockKind(h.random.IntN(3)), Lock: lock, Fence: fence, Value: h.next()}
	guard := fmt.Sprintf("?lock=%s&fence=%d", lock, fence)
	switch o.Kind {
	case Write:
		h.send(s, &o, http.MethodPut, "/v1/kv/"+dataOf(lock)+guard, o.Value, &o.OK)
	case WriteIf:
		seen := h.readLockAndData(s, lock)
		if seen.Outcome != Done {
			return false
		}
		o.Was = seen.Got
		h.send(s, &o, http.MethodPut, fmt.Sprintf("/v1/kv/%s%s&cas=%d", dataOf(lock), guard, seen.Index), o.Value, &o.OK)
	case WriteBoth:
		value := base64.StdEncoding.EncodeToString([]byte(o.Value))
		var written txnResponse
		h.send(s, &o, http.MethodPut, "/v1/txn", fmt.Sprintf(
			`[{"KV":{"Verb":"check-fence","Key":%q,"Index":%d}},{"KV":{"Verb":"set","Key":%q,"Value":%q}},{"KV":{"Verb":"set","Key":%q,"Value":%[4]q}}]`,
			lock, fence, dataOf(lock), value, copyOf(lock)), &written)
		for _, r := range written.Results {
			if r.KV.Key == dataOf(lock) {
				o.OK, o.Index = true, r.KV.ModifyIndex
			}
		}
	}
	h.load.History.AddLock(o)
	return o.Outcome == Done && o.OK
}
