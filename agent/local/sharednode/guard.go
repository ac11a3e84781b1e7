package sharednode

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/check"
)

var (
	// metadataNetworks lists the addresses of the cloud providers' instance metadata services, from
	// which hosts get their credentials.
	metadataNetworks = prefixes("169.254.0.0/16", "100.100.100.200/32", "168.63.129.16/32", "192.0.0.192/32",
		"fd00:ec2::/32", "fd20:ce::254/128", "fd00:c1::a9fe:a9fe/128", "fd00:a9fe:a9fe::1/128", "fe80::a9fe:a9fe/128")
	// loopbackNetworks include the unspecified addresses, which also lead to this host.
	loopbackNetworks = prefixes("127.0.0.0/8", "::1/128", "0.0.0.0/32", "::/128")
)

func prefixes(texts ...string) (list []netip.Prefix) {
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

// Guard keeps shared checks from connecting to addresses that only a server should reach, which
// prevents server-side request forgery. The servers run these checks, but anyone who may register
// an instance chooses a check's request, and can read the response in the check's output.
//
// Guard does not know the ports of other agents. Their APIs refuse [check.SharedHeader] instead.
type Guard struct {
	// Address is this server's advertised address, and Listeners are the addresses of all its ports.
	Address   netip.Addr
	Listeners []netip.AddrPort
	Settings  Settings

	mu     sync.Mutex
	local  []net.Addr
	listed time.Time
}

// Permit returns an error if a shared check may not connect to the destination. It implements
// [check.Guard].
func (g *Guard) Permit(to check.Destination) error {
	ip, allowed := normalizeIP(to.Addr.Addr()), g.Settings.SharedCheckNetworks()
	var reason string
	switch {
	case !ip.IsValid() && len(allowed) > 0:
		return errors.New("shared_node_check_cidrs is set, so shared checks may not use a name that only the HTTP proxy can resolve")
	case !ip.IsValid():
		return nil
	case !to.ConnectOnly && g.listensAt(ip, to.Addr.Port()):
		reason = "a port of a Muster server"
	case restricted(ip, metadataNetworks, allowed):
		reason = "a link-local or cloud metadata address that shared_node_check_cidrs does not name"
	case (to.Redirected || !g.Address.IsLoopback()) && restricted(ip, loopbackNetworks, allowed):
		reason = "a loopback address that shared_node_check_cidrs does not name"
	case len(allowed) > 0 && !slices.ContainsFunc(allowed, func(p netip.Prefix) bool { return p.Contains(ip) }):
		reason = "outside shared_node_check_cidrs"
	default:
		return nil
	}
	return fmt.Errorf("shared checks may not connect to %s, which is %s", to.Addr, reason)
}

// normalizeIP normalizes an address for comparison: it removes an IPv6 zone, and converts an
// IPv4-mapped address to IPv4.
func normalizeIP(ip netip.Addr) netip.Addr { return ip.WithZone("").Unmap() }

// restricted reports whether ip is in one of the given networks, and is not explicitly allowed. An
// allowed block counts only if it lies within the restricted network, so a broad block such as
// 0.0.0.0/0 does not lift the restriction.
func restricted(ip netip.Addr, networks, allowed []netip.Prefix) bool {
	return slices.ContainsFunc(networks, func(n netip.Prefix) bool {
		return n.Contains(ip) && !slices.ContainsFunc(allowed, func(p netip.Prefix) bool { return p.Contains(ip) && p.Bits() >= n.Bits() })
	})
}

// listensAt reports whether an address leads to a port of this server.
func (g *Guard) listensAt(ip netip.Addr, port uint16) bool {
	return slices.ContainsFunc(g.Listeners, func(l netip.AddrPort) bool {
		return l.Port() == port && (normalizeIP(l.Addr()) == ip || ip.IsUnspecified() || (l.Addr().IsUnspecified() && g.isLocal(ip)))
	})
}

func (g *Guard) isLocal(ip netip.Addr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.listed) >= interfacesAge {
		if local, err := net.InterfaceAddrs(); err == nil {
			g.local, g.listed = local, time.Now()
		}
	}
	return ip.IsLoopback() || slices.ContainsFunc(g.local, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
