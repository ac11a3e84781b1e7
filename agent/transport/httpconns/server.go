package httpconns

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/muster-sd/muster/internal/limit/fair"
)

type connKey struct{}

// Manage makes a server enforce the pool's limits, and sets [fair.SourceKey] in the contexts of its
// requests. The function classify returns the kind and the token of a request. The function valid
// reports whether a token exists, and is nil if ACLs are disabled.
//
// If the connection of a blocking request has to give way to another connection, the request's
// context is canceled. The cancellation cause is the error to send to the client.
func (p *Pool) Manage(s *http.Server, classify func(*http.Request) (fair.Kind, string), valid func(ctx context.Context, token string) bool) {
	s.Handler = &handler{p, s.Handler, classify, valid}
	s.ConnContext = func(ctx context.Context, socket net.Conn) context.Context {
		ctx = context.WithValue(ctx, socketKey{}, rawSocket(socket))
		c := unwrap(socket)
		if c == nil {
			return context.WithValue(ctx, fair.SourceKey{}, "Unix socket")
		}
		return context.WithValue(context.WithValue(ctx, fair.SourceKey{}, c.name), connKey{}, c)
	}
	s.ConnState = func(socket net.Conn, state http.ConnState) {
		if c := unwrap(socket); c != nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			idle := state == http.StateIdle || state == http.StateNew
			p.setIdle(c, idle)
			c.awaitsHeader.Store(idle)
			if idle {
				c.releaseHeader()
			}
		}
	}
}

type handler struct {
	*Pool
	next     http.Handler
	classify func(*http.Request) (fair.Kind, string)
	valid    func(ctx context.Context, token string) bool
}

// ServeHTTP passes a request to the next handler if the connection limits allow that, and otherwise
// responds with status 429. Requests on a Unix socket and requests of kind [fair.Vital] are served
// even above the limits.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 1 {
		if isAbandoned(r) {
			w.Header().Set("Connection", "close") // later writes of a pipeline are abandoned too
			http.Error(w, textAbandoned, http.StatusRequestTimeout)
			return
		}
		var done func()
		r, done = allowHalfClose(r)
		defer done()
	}
	c, ok := r.Context().Value(connKey{}).(*conn)
	if !ok {
		h.next.ServeHTTP(w, r)
		return
	}
	k, token := h.classify(r)
	if k == fair.Waiting || k == fair.LockWatch {
		var done func()
		r, done = h.interruptible(c, k, r)
		defer done()
	}
	if err := h.admit(r.Context(), c, k, token); err != nil {
		if w.Header().Set("Connection", "close"); k != fair.Vital {
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
	}
	h.next.ServeHTTP(w, r)
}

// admit attributes c to the sender of its request, and tries to give c a slot. It returns an error
// if c has to stay in the reserve.
//
// If no slot is free or idle, c displaces a connection of a caller that has more connections,
// unless the request's token is invalid. A request of kind [fair.Vital] is served even without a
// slot, so it displaces a connection only if the reserve is more than half full.
func (h *handler) admit(ctx context.Context, c *conn, k fair.Kind, token string) error {
	if h.valid == nil {
		token = ""
	}
	caller := c.callerOf(k, token)
	h.mu.Lock()
	h.attribute(c, caller, c.hasLockWatch())
	err := h.takeSlot(c, false)
	crowded := time.Since(h.last.At) < crowdedTime
	h.mu.Unlock()
	if !crowded {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	valid := token == "" || h.valid(ctx, token)
	h.mu.Lock()
	defer h.mu.Unlock()
	if !valid { // all invalid tokens count as a single caller
		h.attribute(c, c.callerOf(k, "invalid"), false)
		return err
	}
	if err == nil {
		return nil
	}
	return h.takeSlot(c, k != fair.Vital || h.reserve.Count(fair.Caller{}) > h.maxReserve/2)
}

// hasLockWatch reports whether any request in progress on c watches a lock. The caller must hold
// Pool.mu.
func (c *conn) hasLockWatch() bool {
	for _, k := range c.waits {
		if k == fair.LockWatch {
			return true
		}
	}
	return false
}

// interruptible returns r with a context that is canceled if c has to give way to another
// connection. The caller must call done when the request has finished.
func (p *Pool) interruptible(c *conn, k fair.Kind, r *http.Request) (_ *http.Request, done func()) {
	ctx, end := context.WithCancelCause(r.Context())
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.waits == nil {
		c.waits = map[*context.CancelCauseFunc]fair.Kind{}
	}
	c.waits[&end] = k
	return r.WithContext(ctx), func() {
		end(nil)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(c.waits, &end)
	}
}
