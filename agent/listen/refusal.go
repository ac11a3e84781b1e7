package listen

import (
	"net/netip"
	"time"
)

// Refusal is a connection that exceeded a limit.
type Refusal struct {
	At     time.Time
	Client netip.Addr
	Err    error
}

// LastHTTPRefusal returns the latest refusal of the HTTP and HTTPS listeners, or the zero value.
func (s *Sockets) LastHTTPRefusal() (last Refusal) {
	if s.limiter != nil {
		return s.limiter.LastRefusal()
	}
	for _, l := range s.limits {
		l.mu.Lock()
		if l.last.At.After(last.At) {
			last = l.last
		}
		l.mu.Unlock()
	}
	return last
}
