package dnsserver

import (
	"context"
	"net"
	"time"

	"github.com/miekg/dns"
)

// TestRecursors queries each recursor, and returns the errors by address.
func (s *Server) TestRecursors(ctx context.Context) map[string]string {
	if recursors := s.settings.Load().recursors; recursors != nil {
		return recursors.Test(ctx)
	}
	return nil
}

// TestPort queries the server's own UDP sockets through the host's firewall, for a name that needs no lookup.
func (s *Server) TestPort(ctx context.Context) error {
	query := new(dns.Msg).SetQuestion(dns.Fqdn("7f000001.addr."+s.Domain()), dns.TypeA)
	client := dns.Client{Timeout: time.Second}
	for _, socket := range s.config.PacketConns {
		if _, ok := socket.(*net.UDPConn); !ok {
			continue
		}
		_, _, err := client.ExchangeContext(ctx, query, socket.LocalAddr().String())
		if err != nil { // one packet may be lost
			_, _, err = client.ExchangeContext(ctx, query, socket.LocalAddr().String())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
