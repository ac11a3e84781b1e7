package rpc

import (
	"context"
	"errors"
	"net/netip"

	"github.com/muster-sd/muster/agent/transport/listen"
)

// TestDial checks that a new connection to a server can be opened, and then closes it. An existing
// connection would not reveal a new firewall rule, or a certificate that is no longer accepted.
// TestDial returns nil if the server is only busy or still starting.
func (c *Client) TestDial(ctx context.Context, id string) error {
	conn, err := c.cfg.Dial(ctx, ProtocolCalls, id, 0)
	switch {
	case err == nil:
		_ = conn.Close()
		return nil
	case errors.Is(err, &HandshakeError{Status: StatusBusy}), errors.Is(err, &HandshakeError{Status: StatusNotServed}):
		return nil
	}
	if cause := errors.Unwrap(err); cause != nil { // omit the prefix that names the node IDs
		return cause
	}
	return err
}

// Sources returns the addresses from which agents are connected, by node ID.
func (s *Server) Sources() map[string]netip.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	sources := make(map[string]netip.Addr, len(s.conns))
	for conn := range s.conns {
		sources[conn.node()] = listen.ClientAddr(conn.Conn)
	}
	return sources
}
