package catalog

import (
	"cmp"
	"net/netip"
	"strings"
)

// Keys of the tagged addresses that give a node or an instance an address in one family.
const (
	tagIPv4 = "lan_ipv4"
	tagIPv6 = "lan_ipv6"
)

// Published holds the addresses under which discovery publishes a node or an instance. DNS, xDS, the
// balancer's endpoint and the diagnoses all take their addresses from it.
//
// The main address is the one that was registered, and that a check has probably tested. An
// additional address of the other family is only for clients that ask for that family.
type Published struct {
	// Main is the address for clients that use only one. It is an IP address if there is any, so a
	// tagged IP address replaces a host name. Otherwise it is the registered text, which may be empty
	// or invalid.
	Main string
	// MainIP is the parsed form of Main, or the zero value if Main is not an IP address.
	MainIP netip.Addr
	// IPv4 and IPv6 are the addresses for clients that ask for one family. A tagged address takes
	// precedence over the registered address of the same family.
	IPv4, IPv6 netip.Addr
	// NodeIPv4 and NodeIPv6 are set if the field IPv4 or IPv6, respectively, holds the node's
	// address, because the instance has no address of its own in that family.
	NodeIPv4, NodeIPv6 bool
}

// Additional returns the address in the other family than the main address, or the zero value.
func (p Published) Additional() netip.Addr {
	if p.MainIP.Is4() {
		return p.IPv6
	}
	return p.IPv4
}

// Published returns the addresses of a node.
func (n *Node) Published() Published {
	return publish(n.Address, n.TaggedAddresses[tagIPv4], n.TaggedAddresses[tagIPv6])
}

// Published returns the addresses of an instance on the node n. An instance that has registered an
// address uses none of its node's. Otherwise each of its tagged addresses replaces only the node's
// address of the same family.
func (s *Service) Published(n *Node) Published {
	own := s.ownAddresses()
	if strings.TrimSpace(s.Address) != "" {
		return own
	}
	p := n.Published()
	p.NodeIPv4, p.NodeIPv6 = !own.IPv4.IsValid(), !own.IPv6.IsValid()
	p.IPv4, p.IPv6 = cmp.Or(own.IPv4, p.IPv4), cmp.Or(own.IPv6, p.IPv6)
	switch {
	case p.MainIP.Is6() && own.IPv6.IsValid():
		p.Main, p.MainIP = strings.TrimSpace(s.TaggedAddresses[tagIPv6].Address), own.IPv6
	case p.MainIP.Is4() && own.IPv4.IsValid(), !p.MainIP.IsValid() && own.MainIP.IsValid():
		p.Main, p.MainIP = own.Main, own.MainIP
	}
	return p
}

func (s *Service) ownAddresses() Published {
	return publish(s.Address, s.TaggedAddresses[tagIPv4].Address, s.TaggedAddresses[tagIPv6].Address)
}

// publish combines a registered address with its tagged addresses. It ignores a tagged address that
// is not an IP address of the tag's family.
func publish(registered, tagged4, tagged6 string) Published {
	p := Published{Main: registered, MainIP: parseIP(registered)}
	if tagged4 != registered { // registration copies the address into the tag of its family
		if ip := parseIP(tagged4); ip.Is4() {
			p.IPv4 = ip
		}
	}
	if tagged6 != registered {
		if ip := parseIP(tagged6); ip.Is6() {
			p.IPv6 = ip
		}
	}
	switch {
	case p.MainIP.Is4():
		p.IPv4 = cmp.Or(p.IPv4, p.MainIP)
	case p.MainIP.Is6():
		p.IPv6 = cmp.Or(p.IPv6, p.MainIP)
	case p.IPv4.IsValid():
		p.Main, p.MainIP = tagged4, p.IPv4
	case p.IPv6.IsValid():
		p.Main, p.MainIP = tagged6, p.IPv6
	}
	p.Main = strings.TrimSpace(p.Main)
	return p
}

// parseIP parses an IP address and returns the zero Addr if s is not one. It drops the zone of a
// link-local address, which is valid only on one host.
//
// Stored addresses may have surrounding white space, which parseIP ignores. The exception is a
// wildcard address with white space. It counts as invalid, because registrations reject the same
// address without the white space.
func parseIP(s string) netip.Addr {
	trimmed := strings.TrimSpace(s)
	if trimmed == "" {
		return netip.Addr{} // the parser would allocate an error
	}
	ip, err := netip.ParseAddr(trimmed)
	if err != nil || (ip.IsUnspecified() && trimmed != s) {
		return netip.Addr{}
	}
	return ip.Unmap().WithZone("")
}
