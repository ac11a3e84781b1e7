package portwatch

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

type dumpEntry struct {
	messageType uint16
	data        []byte
}

func encodeUint32(n uint32) []byte { return binary.NativeEndian.AppendUint32(nil, n) }

func encodeAttribute(kind uint16, value []byte) []byte {
	header := binary.NativeEndian.AppendUint16(nil, uint16(unix.SizeofRtAttr+len(value)))
	return slices.Concat(binary.NativeEndian.AppendUint16(header, kind), value, make([]byte, -len(value)&3))
}

func linkMessage(index uint32, kind string, master, flags uint32) dumpEntry {
	return dumpEntry{unix.RTM_NEWLINK, slices.Concat(encodeUint32(0), encodeUint32(index), encodeUint32(flags), encodeUint32(0),
		encodeAttribute(unix.IFLA_MASTER, encodeUint32(master)),
		encodeAttribute(unix.IFLA_LINKINFO, encodeAttribute(unix.IFLA_INFO_KIND, []byte(kind+"\x00"))))}
}

// addressMessage gives interface 1 the address 172.18.0.1/24.
func addressMessage() dumpEntry {
	return dumpEntry{unix.RTM_NEWADDR, slices.Concat([]byte{unix.AF_INET, 24, 0, 0}, encodeUint32(1), encodeAttribute(unix.IFA_ADDRESS, []byte{172, 18, 0, 1}))}
}

func routeMessage(bits byte, indexes ...uint32) dumpEntry {
	header := make([]byte, unix.SizeofRtMsg)
	header[1] = bits
	if len(indexes) == 1 {
		return dumpEntry{unix.RTM_NEWROUTE, append(header, encodeAttribute(unix.RTA_OIF, encodeUint32(indexes[0]))...)}
	}
	var hops []byte
	gateway := encodeAttribute(unix.RTA_GATEWAY, []byte{192, 0, 2, 1})
	for _, index := range indexes {
		hops = binary.NativeEndian.AppendUint16(hops, uint16(unix.SizeofRtNexthop+len(gateway)))
		hops = slices.Concat(hops, []byte{0, 0}, encodeUint32(index), gateway)
	}
	return dumpEntry{unix.RTM_NEWROUTE, append(header, encodeAttribute(unix.RTA_MULTIPATH, hops)...)}
}

func TestOnlyContainerNetworksAreProbed(t *testing.T) {
	up := func(index uint32, kind string, master uint32) dumpEntry {
		return linkMessage(index, kind, master, unix.IFF_UP)
	}
	bridge, veth := up(1, "bridge", 0), up(1, "veth", 0)
	for _, c := range []struct {
		name            string
		messages        []dumpEntry
		onHost, inImage bool
	}{
		{"Docker's bridge", []dumpEntry{bridge, up(2, "veth", 1), up(3, "", 0), routeMessage(0, 3), routeMessage(24, 1)}, true, true},
		{"a bridge that is down", []dumpEntry{linkMessage(1, "bridge", 0, 0)}, false, false},
		{"a network card", []dumpEntry{up(1, "", 0)}, false, false},
		{"a bridge with a network card", []dumpEntry{bridge, up(2, "veth", 1), up(3, "", 1)}, false, false},
		{"a bridge with a virtual machine", []dumpEntry{bridge, up(2, "tun", 1)}, false, false},
		{"a bridge with the default route", []dumpEntry{bridge, up(2, "veth", 1), routeMessage(0, 1)}, false, false},
		{"a container's second network", []dumpEntry{veth, up(2, "veth", 0), routeMessage(0, 2)}, true, true},
		{"a container's default route", []dumpEntry{veth, routeMessage(0, 1)}, false, true},
		{"a default route with two next hops", []dumpEntry{veth, up(2, "veth", 0), routeMessage(0, 2, 1)}, false, true},
		{"an LXC container that runs Docker", []dumpEntry{veth, up(2, "bridge", 0), routeMessage(0, 1)}, false, false},
		{"an interface that appeared during the dump", []dumpEntry{routeMessage(0, 1)}, false, false},
	} {
		all := links{}
		for _, m := range append(c.messages, addressMessage()) {
			all.add(m.messageType, m.data)
		}
		for inImage, probed := range map[bool]bool{false: c.onHost, true: c.inImage} {
			var want []netip.Prefix
			if probed {
				want = append(want, netip.MustParsePrefix("172.18.0.0/24"))
			}
			if got := all.containerSubnets(inImage); !slices.Equal(got, want) {
				t.Errorf("%s, in the image: %t: got %v, want %v", c.name, inImage, got, want)
			}
		}
	}
}

func TestDumpRouting(t *testing.T) {
	all := links{}
	if err := dumpRouting(unix.RTM_GETLINK, all.add); err != nil || len(all) == 0 {
		t.Errorf("got %d interfaces, %v", len(all), err)
	}
	const unknownRequest = 0xfffe
	if err := dumpRouting(unknownRequest, all.add); !errors.Is(err, unix.EOPNOTSUPP) {
		t.Errorf("an unknown request: got %v", err)
	}
}

func FuzzRoutingMessage(f *testing.F) {
	for _, m := range []dumpEntry{linkMessage(1, "veth", 2, 0), addressMessage(), routeMessage(0, 1, 2)} {
		f.Add(m.messageType, m.data)
		f.Add(m.messageType, m.data[:3])
	}
	f.Fuzz(func(t *testing.T, messageType uint16, data []byte) {
		all := links{1: {}}
		all.add(messageType, data)
		if got := all.containerSubnets(true); got != nil {
			t.Errorf("one message made %v a container network", got)
		}
	})
}
