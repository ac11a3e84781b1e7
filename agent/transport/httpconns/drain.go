package httpconns

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// Drainer stops a server without losing the requests of the connections that it has accepted.
// [http.Server.Shutdown] alone drops every request that it has not read yet.
type Drainer struct {
	server   *http.Server
	draining atomic.Bool

	mu    sync.Mutex
	conns map[net.Conn]connPhase
}

type connPhase struct {
	state http.ConnState
	since time.Time
}

// NewDrainer returns a drainer for s. It wraps the server's Handler and ConnState, so it must be
// called before s starts serving.
func NewDrainer(s *http.Server) *Drainer {
	d := &Drainer{server: s, conns: map[net.Conn]connPhase{}}
	handler, hook := s.Handler, s.ConnState
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.draining.Load() {
			w.Header().Set("Connection", "close")
		}
		handler.ServeHTTP(w, r)
	})
	s.ConnState = func(conn net.Conn, state http.ConnState) {
		d.track(conn, state)
		if hook != nil {
			hook(conn, state)
		}
	}
	return d
}

func (d *Drainer) track(conn net.Conn, state http.ConnState) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if state == http.StateClosed || state == http.StateHijacked {
		delete(d.conns, conn)
	} else {
		d.conns[conn] = connPhase{state, now}
	}
}

// Begin makes the server close each connection after its next response.
func (d *Drainer) Begin() { d.draining.Store(true) }

// Finish waits until no request is in progress or expected, or until ctx ends, and then closes all connections.
// The server's Serve method must have returned.
func (d *Drainer) Finish(ctx context.Context) {
	for d.expectsRequests() && backoff.Sleep(ctx, drainPoll) {
	}
	for _, conn := range d.silent() { // otherwise Shutdown would wait for them
		_ = conn.Close()
	}
	if d.server.Shutdown(ctx) != nil {
		_ = d.server.Close()
	}
}

// expectsRequests reports whether any connection has a request in progress, or is likely to send
// one very soon.
func (d *Drainer) expectsRequests() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.conns {
		age := time.Since(p.since)
		if p.state == http.StateActive || (p.state == http.StateNew && age < firstRequestGrace) || age < nextRequestGrace {
			return true
		}
	}
	return false
}

// silent returns the connections that have not sent a request.
func (d *Drainer) silent() (conns []net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for conn, p := range d.conns {
		if p.state == http.StateNew {
			conns = append(conns, conn)
		}
	}
	return conns
}
