package recursor

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// endpoint caches the IP address of a server that is configured by host name.
type endpoint struct {
	mu      sync.Mutex
	ip      netip.Addr
	expires time.Time
}

// resolve returns the IP address and port of a server. One caller refreshes an expired
// address. The last known address is used meanwhile and after a failure, because the
// system resolver may itself depend on this agent.
func (c *Client) resolve(ctx context.Context, s *server) (string, error) {
	if _, err := netip.ParseAddrPort(s.address); err == nil {
		return s.address, nil
	}
	host, port, err := net.SplitHostPort(s.address)
	if err != nil {
		return "", err
	}
	ip, refresh := s.endpoint.load(c.config.Clock.Now())
	if refresh {
		ctx, cancel := context.WithTimeout(ctx, c.config.Timeout/2)
		defer cancel()
		ips, err := c.lookup(ctx, "ip", host)
		if err == nil {
			ip = s.endpoint.store(ips)
		} else if !ip.IsValid() {
			return "", err
		}
	}
	return net.JoinHostPort(ip.String(), port), nil
}

// load returns the last known address, and whether the caller must refresh it.
func (e *endpoint) load(now time.Time) (ip netip.Addr, refresh bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ip.IsValid() && now.Before(e.expires) {
		return e.ip, false
	}
	e.expires = now.Add(hostTTL)
	return e.ip, true
}

// store selects one of a host's addresses. It prefers IPv4, because many servers with
// both kinds of address listen only there.
func (e *endpoint) store(ips []netip.Addr) netip.Addr {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	e.ip = ips[max(i, 0)].Unmap()
	return e.ip
}
