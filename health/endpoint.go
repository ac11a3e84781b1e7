package health

import (
	"math"
	"net/netip"
)

// XDSOmission returns the reason why an instance cannot be an xDS endpoint, or "" if it can. Such
// an instance must be left out, because clients would reject all endpoints of the service because
// of it.
func (e *Entry) XDSOmission() string {
	_, reason := e.Endpoint("")
	return reason
}

// Endpoint returns the main IP address of an instance with the named port, or the reason why it has
// none. The empty name selects the default port.
func (e *Entry) Endpoint(portName string) (netip.AddrPort, string) {
	switch port, p := e.Service.PortNamed(portName), e.Published(); {
	case port < 1 || port > math.MaxUint16:
		return netip.AddrPort{}, "it has no port"
	case p.MainIP.IsValid():
		return netip.AddrPortFrom(p.MainIP, uint16(port)), ""
	case p.Main == "":
		return netip.AddrPort{}, "it has no address"
	}
	return netip.AddrPort{}, "its address is a host name"
}
