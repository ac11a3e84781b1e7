package api

import (
	"cmp"

	"github.com/muster-sd/muster/internal/mvcc"
)

// tagWAN is the key of the tagged address that other datacenters use.
const tagWAN = "wan"

// Three places translate addresses for other datacenters, and their released results differ:
//
//   - The responses in this file use only the tag "wan", as Consul's do. They also list all tagged
//     addresses, so a client can read "wan_ipv4" and "wan_ipv6" by itself.
//   - [dialAddress] must return one address that the caller can reach, so it falls back to those two
//     tags.
//   - Package dnsserver answers for one address family at a time, so it prefers that family's tag.

// translatable is an element of a response whose addresses can be replaced with WAN addresses. Each
// response builds its own elements, so useWAN does not modify the rows that requests share.
type translatable interface{ useWAN() }

func (n *node) useWAN() { n.Address = cmp.Or(n.TaggedAddresses[tagWAN], n.Address) }

func (s *nodeService) useWAN() {
	wan := s.TaggedAddresses[tagWAN]
	s.Address, s.Port = cmp.Or(wan.Address, s.Address), cmp.Or(wan.Port, s.Port)
	s.Ports = s.Ports.WithDefault(s.Port)
}

func (i *instance) useWAN() {
	i.Address = cmp.Or(i.TaggedAddresses[tagWAN], i.Address)
	wan := i.ServiceTaggedAddresses[tagWAN]
	i.ServiceAddress, i.ServicePort = cmp.Or(wan.Address, i.ServiceAddress), cmp.Or(wan.Port, i.ServicePort)
	i.ServicePorts = i.ServicePorts.WithDefault(i.ServicePort)
}

func (*healthCheck) useWAN() {} // checks have no addresses

func (e *serviceEntry) useWAN() {
	e.Node.useWAN()
	e.Service.useWAN()
}

// translates reports whether results from a datacenter are shown with their WAN addresses.
func (c *call) translates(datacenter string) bool {
	return c.h.Config.TranslateAddresses && mvcc.IsRemote(datacenter, c.h.Config.Datacenter)
}

// translateIf switches an element to its WAN addresses if enabled is set.
func translateIf[T translatable](enabled bool, element T) T {
	if enabled {
		element.useWAN()
	}
	return element
}

// translated replaces the addresses in a list with WAN addresses, if the setting
// translate_wan_addrs applies to the request. The caller must have applied the request's filter
// already.
func translated[T translatable](c *call, list lazyList[T]) lazyList[T] {
	if !c.translates(c.datacenter()) {
		return list
	}
	return func(yield func(T) bool) {
		list(func(element T) bool {
			element.useWAN()
			return yield(element)
		})
	}
}
