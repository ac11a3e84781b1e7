package listen

import (
	"net/netip"
	"time"
)

// Refusal describes a connection that was refused because it exceeded a limit.
type Refusal struct {
	At     time.Time
	Client netip.Addr
	Err    error
}

// LastHTTPRefusal describes the connection that the HTTP or HTTPS listeners refused most recently.
// It returns the zero value if there was none.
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
