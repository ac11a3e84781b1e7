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
	// holderSessionTTL is how long a session of a holder lives after it was renewed; see
	// [HolderSettings].
	holderSessionTTL = time.Second
	// maxHolderPause is the longest pause of a holder. In most of them it loses its lock.
	maxHolderPause = 5 * holderSessionTTL
	// firstHolder is above all numbers of other clients.
	firstHolder = 1_000_000
)

// HolderSettings are what agents need whose locks [Load.StartHolders] takes.
const HolderSettings = "session_ttl_min = \"1s\"\n"

// StartHolders adds clients, so many at each agent, that take locks from each other and write
// what these guard. A holder pauses at will, loses its lock meanwhile, and writes on.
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

// run takes locks until the load is stopped.
func (h *holder) run() {
	for h.load.ctx.Err() == nil {
		h.hold(h.load.locks[h.random.IntN(len(h.load.locks))])
		h.sleepUpTo(refusedPause)
	}
}

// sleepUpTo pauses for up to most, or less if the load is stopped.
func (h *holder) sleepUpTo(most time.Duration) {
	sleep(h.load.ctx, time.Duration(h.random.Int64N(int64(most))))
}

// send makes the request of an operation, reads its answer and notes what came of it.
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

// hold tries to take a lock, and writes what it guards until several writes were refused.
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
			held = false // it writes on by mistake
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

// newSession returns the ID of a new session, or none. The health of their node ends half of
// all sessions.
func (h *holder) newSession() string {
	body := fmt.Sprintf(`{"LockDelay": "0s", "TTL": %q}`, holderSessionTTL)
	if h.random.IntN(2) == 0 {
		body = fmt.Sprintf(`{"LockDelay": "0s", "TTL": %q, "NodeChecks": []}`, holderSessionTTL)
	}
	var created struct{ ID string }
	h.send(&slot{}, &LockOp{}, http.MethodPut, "/v1/session/create", body, &created) // no lock is in doubt after it
	return created.ID
}

// renew lets a session live on, if it still does.
func (h *holder) renew(session string) error {
	h.load.gate.enter()
	defer h.load.gate.leave()
	ctx, cancel := h.requestContext()
	defer cancel()
	_, _, err := h.load.request(ctx, h.target, http.MethodPut, "/v1/session/renew/"+session, http.NoBody, nil)
	return err
}

// destroySession ends a session, which may be that of somebody else.
func (h *holder) destroySession(s *slot, lock, session string) {
	o := LockOp{Kind: EndSession, Lock: lock, Session: session}
	h.send(s, &o, http.MethodPut, "/v1/session/destroy/"+session, "", nil)
	h.load.History.AddLock(o)
}

// acquire takes a lock. After an error nobody knows whether the session has it.
func (h *holder) acquire(s *slot, lock, session string) (fence uint64, ok bool) {
	o := LockOp{Kind: Acquire, Lock: lock, Session: session}
	o.Fence = fenceOf(h.send(s, &o, http.MethodPut, "/v1/kv/"+lock+"?acquire="+session, "", &o.OK))
	h.load.History.AddLock(o)
	return o.Fence, o.Outcome == Done && o.OK
}

// destroyHolderSession ends the session that has a lock, whose holder is not told.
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

// fenceOf is the fence of an answer, or zero.
func fenceOf(header http.Header) uint64 {
	fence, _ := strconv.ParseUint(header.Get("X-Muster-Fence"), 10, 64) // zero if it is absent
	return fence
}

// dataOf and copyOf are the keys that a lock guards.
func dataOf(lock string) string { return lock + "/data" }
func copyOf(lock string) string { return lock + "/copy" }

// txnResponse is the answer of a transaction.
type txnResponse struct {
	Results []struct {
		KV struct {
			Key, Session string
			Value        []byte
			ModifyIndex  uint64
		}
	}
}

// readLockAndData reads the lock and what it guards at one moment.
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

// write writes what a lock guards in one of three ways, and reports whether that was carried
// out, as far as is known.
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
