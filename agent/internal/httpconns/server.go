package httpconns

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/muster-sd/muster/agent/fair"
)

type connKey struct{}

// Manage makes a server enforce the pool's limits, and sets [fair.SourceKey] for its requests. valid reports whether a
// token exists, and is nil if ACLs are disabled. If a waiting request loses its slot, its context is canceled
// with the error for the client as the cause.
func (p *Pool) Manage(s *http.Server, valid func(ctx context.Context, token string) bool) {
	s.Handler = &handler{p, s.Handler, valid}
	s.ConnContext = func(ctx context.Context, socket net.Conn) context.Context {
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
			p.setIdle(c, state == http.StateIdle || state == http.StateNew)
		}
	}
}

type handler struct {
	*Pool
	next  http.Handler
	valid func(ctx context.Context, token string) bool
}

// ServeHTTP passes a request on if its connection has a slot, or if it needs none.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, ok := r.Context().Value(connKey{}).(*conn)
	if !ok {
		h.next.ServeHTTP(w, r)
		return
	}
	k := kindOf(r)
	if k == waiting {
		var done func()
		r, done = h.interruptible(c, r)
		defer done()
	}
	if err := h.admit(c, k, r); err != nil {
		if w.Header().Set("Connection", "close"); k != vital {
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
	}
	h.next.ServeHTTP(w, r)
}

// admit attributes a connection to the sender of its request, and finds it a slot.
func (h *handler) admit(c *conn, k kind, r *http.Request) error {
	token := ""
	if h.valid != nil {
		token = tokenOf(r)
	}
	caller := c.callerOf(k, token)
	h.mu.Lock()
	h.attribute(c, caller)
	err := h.takeSlot(c, false)
	crowded := time.Since(h.last.At) < crowdedTime
	h.mu.Unlock()
	if !crowded {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), tokenTimeout)
	defer cancel()
	valid := token == "" || h.valid(ctx, token)
	h.mu.Lock()
	defer h.mu.Unlock()
	if !valid { // invented tokens have one share together
		h.attribute(c, c.callerOf(k, "invalid"))
		return err
	}
	if err == nil {
		return nil
	}
	return h.takeSlot(c, k != vital || h.reserve.Count(fair.Caller{}) > h.maxReserve/2)
}

// interruptible returns r with a context that ends if c loses its slot before done is called.
func (p *Pool) interruptible(c *conn, r *http.Request) (_ *http.Request, done func()) {
	ctx, end := context.WithCancelCause(r.Context())
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.waits == nil {
		c.waits = map[*context.CancelCauseFunc]struct{}{}
	}
	c.waits[&end] = struct{}{}
	return r.WithContext(ctx), func() {
		end(nil)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(c.waits, &end)
	}
}
