package listen

import (
	"net/netip"
	"time"
)

// RefusedConn describes a connection that was refused because it exceeded a limit.
type RefusedConn struct {
	At     time.Time
	Client netip.Addr
	Err    error
}

// LastHTTPRefusal describes the connection that the HTTP or HTTPS listeners refused most recently.
// It returns the zero value if there was none.
func (s *Sockets) LastHTTPRefusal() (last RefusedConn) {
	if s.limiter == nil {
		return last
	}
	return s.limiter.LastRefusal()
}
