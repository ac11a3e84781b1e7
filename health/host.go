package health

import "net/netip"

// HostOnlyMeta is the metadata key of an instance whose address is valid only on its own host, such
// as that of a container without a published port. The value is the subnet of that address.
const HostOnlyMeta = "docker-host-only"

// IsInternalToOtherHost reports whether the instance's address is useless to the clients of the
// agent that advertises the address agent; see [HostOnlyMeta]. An agent is on the instance's host
// if it has the address of the instance's node, or an address in the instance's subnet. The result
// is false if agent is the zero value.
func (e *Entry) IsInternalToOtherHost(agent netip.Addr) bool {
	text := e.Service.Meta[HostOnlyMeta]
	if text == "" || !agent.IsValid() {
		return false
	}
	subnet, err := netip.ParsePrefix(text)
	node, _ := netip.ParseAddr(e.Node.Address)
	return err == nil && node != agent && !subnet.Contains(agent)
}
