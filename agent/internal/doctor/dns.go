package doctor

import (
	"context"
	"net"

	"github.com/miekg/dns"
)

func (p *Prober) probeRecursors(ctx context.Context) (faults []Fault) {
	if p.Recursors != nil {
		for address, err := range p.Recursors(ctx) {
			faults = append(faults, faultf("recursor", "%s: %s", address, err)...)
		}
	}
	return faults
}

// probeDNSPort queries the agent's own sockets through the host's firewall, for a name that needs no server.
func probeDNSPort(ctx context.Context, sockets []net.PacketConn, domain string) []Fault {
	query := new(dns.Msg).SetQuestion("7f000001.addr."+domain, dns.TypeA)
	client := dns.Client{Timeout: linkTimeout / 2}
	for _, socket := range sockets {
		if _, ok := socket.(*net.UDPConn); !ok {
			continue
		}
		_, _, err := client.ExchangeContext(ctx, query, socket.LocalAddr().String())
		if err != nil {
			_, _, err = client.ExchangeContext(ctx, query, socket.LocalAddr().String())
		}
		if err != nil {
			return faultOf("dns-port", err)
		}
	}
	return nil
}
