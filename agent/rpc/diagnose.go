package rpc

import (
	"context"
	"errors"
	"net/netip"

	"github.com/muster-sd/muster/agent/listen"
)

// TestDial opens and closes a connection to a server. An established one would not show a new firewall rule, nor
// that a certificate is no longer accepted. A server that is only busy or starting passes.
func (c *Client) TestDial(ctx context.Context, id string) error {
	conn, err := c.dialer.DialContext(ctx, ProtocolCalls, id, 0)
	switch {
	case err == nil:
		_ = conn.Close()
		return nil
	case errors.Is(err, &Refusal{Status: StatusBusy}), errors.Is(err, &Refusal{Status: StatusNotServed}):
		return nil
	}
	if cause := errors.Unwrap(err); cause != nil { // without the node IDs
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
