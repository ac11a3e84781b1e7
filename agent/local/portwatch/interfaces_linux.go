package portwatch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ContainerSubnets implements [Network] with rtnetlink(7). Package net does not report the kind of an interface.
func (*Kernel) ContainerSubnets() ([]netip.Prefix, error) {
	all := links{}
	for _, request := range []uint16{unix.RTM_GETLINK, unix.RTM_GETADDR, unix.RTM_GETROUTE} {
		if err := dumpRouting(request, all.add); err != nil {
			return nil, err
		}
	}
	return all.containerSubnets(os.Getenv("MUSTER_IMAGE_ROOT") != ""), nil
}

// The kinds of interfaces that connect containers.
const (
	kindVeth   = "veth"
	kindBridge = "bridge"
)

// link is a network interface.
type link struct {
	kind            string
	master          uint32 // the index of its bridge, or 0
	isUp            bool
	hasDefaultRoute bool
	subnets         []netip.Prefix
}

// links holds the interfaces of a network namespace by index.
type links map[uint32]*link

// containerSubnets returns the subnets that lead only to containers on this host. Other subnets
// must not be probed: a firewall on the way that rate-limits new connections could reject the real
// check along with the probes. inImage is true if the agent runs in Muster's container image.
func (all links) containerSubnets(inImage bool) (subnets []netip.Prefix) {
	hasUplink, hasBridge := map[uint32]bool{}, false
	for _, l := range all {
		hasBridge = hasBridge || l.kind == kindBridge
		if l.kind != kindVeth { // such as a network card, a tunnel or a virtual machine
			hasUplink[l.master] = true
		}
	}
	// An interface with the default route normally leads to the LAN, even in an LXC container, and
	// its subnets must not be probed. The exception is Muster's container image on a container
	// network. An agent in that image sees no bridge interfaces, whereas it would see them with
	// host networking.
	onContainerNetwork := inImage && !hasBridge
	for index, l := range all {
		isVirtual := l.kind == kindVeth || l.kind == kindBridge
		leadsToLAN := hasUplink[index] || (l.hasDefaultRoute && !onContainerNetwork)
		// Skip an interface that is down, because packets to its subnets would follow the default
		// route.
		if l.isUp && isVirtual && !leadsToLAN {
			subnets = append(subnets, l.subnets...)
		}
	}
	return subnets
}

// add processes one rtnetlink message. It records a new interface, or an address or default route
// of a known interface.
func (all links) add(messageType uint16, data []byte) {
	switch {
	case messageType == unix.RTM_NEWLINK && len(data) >= unix.SizeofIfInfomsg:
		attributes := data[unix.SizeofIfInfomsg:]
		kind := attribute(attribute(attributes, unix.IFLA_LINKINFO), unix.IFLA_INFO_KIND)
		all[uint32At(data[4:])] = &link{
			kind:   string(bytes.TrimRight(kind, "\x00")),
			master: uint32At(attribute(attributes, unix.IFLA_MASTER)),
			isUp:   uint32At(data[8:])&unix.IFF_UP != 0,
		}
	case messageType == unix.RTM_NEWADDR && len(data) >= unix.SizeofIfAddrmsg:
		addr, ok := netip.AddrFromSlice(attribute(data[unix.SizeofIfAddrmsg:], unix.IFA_ADDRESS))
		if l := all[uint32At(data[4:])]; ok && l != nil {
			l.subnets = append(l.subnets, netip.PrefixFrom(addr, int(data[1])).Masked())
		}
	case messageType == unix.RTM_NEWROUTE && len(data) >= unix.SizeofRtMsg && data[1] == 0: // prefix length 0 means a default route
		for _, index := range routeInterfaces(data[unix.SizeofRtMsg:]) {
			if l := all[index]; l != nil {
				l.hasDefaultRoute = true
			}
		}
	}
}

// routeInterfaces returns the interface index of each next hop of a route.
func routeInterfaces(attributes []byte) []uint32 {
	indexes := []uint32{uint32At(attribute(attributes, unix.RTA_OIF))}
	for hops := attribute(attributes, unix.RTA_MULTIPATH); len(hops) >= unix.SizeofRtNexthop; {
		indexes = append(indexes, uint32At(hops[4:]))
		size := max(int(binary.NativeEndian.Uint16(hops)), unix.SizeofRtNexthop)
		hops = hops[min(size, len(hops)):]
	}
	return indexes
}

// uint32At returns the integer at the start of data, or 0 if data is too short.
func uint32At(data []byte) uint32 {
	if len(data) < 4 {
		return 0
	}
	return binary.NativeEndian.Uint32(data)
}

// dumpRouting requests an rtnetlink dump, and calls visit with each message. It does not use
// [syscall.NetlinkRIB], which would hold a router's whole routing table in memory.
func dumpRouting(request uint16, visit func(messageType uint16, data []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	var header [unix.NLMSG_HDRLEN + unix.SizeofRtGenmsg]byte // for all address families
	binary.NativeEndian.PutUint32(header[0:], uint32(len(header)))
	binary.NativeEndian.PutUint16(header[4:], request)
	binary.NativeEndian.PutUint16(header[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	if _, err := unix.Write(fd, header[:]); err != nil {
		return os.NewSyscallError("write", err)
	}
	buffer := make([]byte, datagramSize)
	for total := 0; total < maxDumpBytes; {
		n, err := unix.Read(fd, buffer)
		if err != nil {
			return os.NewSyscallError("read", err)
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return os.NewSyscallError("rtnetlink", err)
		}
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR {
				if status := int32(uint32At(m.Data)); status < 0 {
					return os.NewSyscallError("rtnetlink", unix.Errno(-status))
				}
				return nil
			}
			visit(m.Header.Type, m.Data)
		}
		total += n
	}
	return fmt.Errorf("the list of interfaces or routes exceeds the limit of %d bytes: name the container networks in check_probe_cidrs", maxDumpBytes)
}

// attribute returns the value of the netlink attribute of type want in list, or nil. It exists
// because the standard library cannot parse nested attributes.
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
