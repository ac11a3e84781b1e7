package listen

import "net"

// Limiter limits the connections of the HTTP and HTTPS listeners.
type Limiter interface {
	// Listen returns the listener to use in place of l. TLS is added on top of it.
	Listen(l net.Listener) net.Listener
	// SetLimit sets the limit per client address. Zero means no limit.
	SetLimit(perClient int)
	// LastRefusal describes the most recently refused connection, or returns the zero value if
	// there was none.
	LastRefusal() RefusedConn
}

// limitBy passes the HTTP and HTTPS listeners through [Config.HTTPLimiter].
func (s *Sockets) limitBy(c Config) {
	s.limiter = c.HTTPLimiter
	s.limiter.SetLimit(c.HTTPConnsPerClient)
	for i, l := range s.HTTP {
		s.HTTP[i] = s.limiter.Listen(l)
	}
	for i, l := range s.HTTPS {
		s.HTTPS[i] = secure(s.limiter.Listen(l), c.TLS)
	}
}
