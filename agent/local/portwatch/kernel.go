package portwatch

import (
	"net"
	"net/netip"
)

// Kernel implements [Host] and [Network] with system calls. It sees only the process's own network
// namespace. The zero value is ready to use.
type Kernel struct {
	buffer []byte // for the kernel's responses
}

// Addrs implements [Host].
func (*Kernel) Addrs() ([]netip.Addr, error) {
	networks, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var addrs []netip.Addr
	for _, network := range networks {
		if prefix, err := netip.ParsePrefix(network.String()); err == nil {
			addrs = append(addrs, prefix.Addr())
		}
	}
	return addrs, nil
}
