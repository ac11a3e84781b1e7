package listeners

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ContainerSubnets implements [Network] with rtnetlink(7). Package net does not report the kind of an interface.
func (*Kernel) ContainerSubnets() (subnets []netip.Prefix, err error) {
	links, err := dumpRouting(unix.RTM_GETLINK)
	if err != nil {
		return nil, err
	}
	virtual := map[uint32]bool{} // by index
	for _, m := range links {
		if m.Header.Type == unix.RTM_NEWLINK && len(m.Data) >= unix.SizeofIfInfomsg {
			kind := attribute(attribute(m.Data[unix.SizeofIfInfomsg:], unix.IFLA_LINKINFO), unix.IFLA_INFO_KIND)
			name := string(bytes.TrimRight(kind, "\x00"))
			isUp := binary.NativeEndian.Uint32(m.Data[8:])&unix.IFF_UP != 0 // otherwise its addresses are on the default route
			virtual[binary.NativeEndian.Uint32(m.Data[4:])] = isUp && (name == "veth" || name == "bridge")
		}
	}
	addrs, err := dumpRouting(unix.RTM_GETADDR)
	for _, m := range addrs {
		if m.Header.Type != unix.RTM_NEWADDR || len(m.Data) < unix.SizeofIfAddrmsg || !virtual[binary.NativeEndian.Uint32(m.Data[4:])] {
			continue
		}
		if addr, ok := netip.AddrFromSlice(attribute(m.Data[unix.SizeofIfAddrmsg:], unix.IFA_ADDRESS)); ok {
			subnets = append(subnets, netip.PrefixFrom(addr, int(m.Data[1])).Masked())
		}
	}
	return subnets, err
}

func dumpRouting(request int) ([]syscall.NetlinkMessage, error) {
	data, err := syscall.NetlinkRIB(request, unix.AF_UNSPEC)
	if err != nil {
		return nil, os.NewSyscallError("rtnetlink", err)
	}
	return syscall.ParseNetlinkMessage(data)
}

// attribute returns the value of a type in a list of netlink attributes, or nil. The standard library cannot parse nested lists.
func attribute(list []byte, want uint16) []byte {
	for len(list) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(list))
		if size < unix.SizeofRtAttr || size > len(list) {
			return nil
		}
		if binary.NativeEndian.Uint16(list[2:])&^unix.NLA_F_NESTED == want {
			return list[unix.SizeofRtAttr:size]
		}
		list = list[min((size+unix.RTA_ALIGNTO-1)&^(unix.RTA_ALIGNTO-1), len(list)):]
	}
	return nil
}
