package doctor

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// hostNetwork describes the host's listening sockets and IP addresses. The data comes from the
// kernel's socket tables. The doctor does not connect to the ports instead, because a connection
// could disturb a service.
type hostNetwork struct {
	// bound maps each port to the addresses on which a TCP listener or UDP socket is bound. It is
	// nil if the socket tables could not be read.
	bound map[int][]netip.Addr
	own   []netip.Addr
	// forwards is set unless IP forwarding is known to be off. With forwarding, NAT can send a
	// port's traffic to a container although no socket listens on that port. The doctor then
	// reports a port without a listener only as a note.
	forwards bool
}

func (n hostNetwork) isOwn(a netip.Addr) bool {
	return a.IsLoopback() || a.IsUnspecified() || slices.Contains(n.own, a)
}

// listens reports whether a socket may serve an address and port. A socket at 0.0.0.0 serves only
// IPv4, and one at :: usually serves both families.
func (n hostNetwork) listens(a netip.Addr, port int) bool {
	return slices.ContainsFunc(n.bound[port], func(b netip.Addr) bool {
		return b == a || b == netip.IPv6Unspecified() || (b == netip.IPv4Unspecified() && !a.Is6())
	})
}

// network reads the host's sockets from the Linux tables in /proc/net.
func (h hostFiles) network() hostNetwork {
	n := hostNetwork{bound: map[int][]netip.Addr{}, own: ownAddresses(), forwards: h.read("/proc/sys/net/ipv4/ip_forward") != "0"}
	for _, table := range []string{"tcp", "tcp6", "udp", "udp6"} {
		if err := h.readSockets(table, n.bound); err != nil && (table == "tcp" || !errors.Is(err, os.ErrNotExist)) {
			n.bound = nil
			break
		}
	}
	return n
}

func (h hostFiles) readSockets(table string, bound map[int][]netip.Addr) error {
	const listening = "0A"
	file, err := os.Open(string(h) + "/proc/net/" + table)
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Scan() // skip the header line
	for count := 0; lines.Scan(); count++ {
		fields := strings.Fields(lines.Text())
		if len(fields) < 4 || count == maxSockets {
			return errors.ErrUnsupported
		}
		if strings.HasPrefix(table, "tcp") && fields[3] != listening { // the kernel lists listeners first
			break
		}
		host, digits, _ := strings.Cut(fields[1], ":")
		raw, _ := hex.DecodeString(host)
		for word := raw; len(word) >= 4; word = word[4:] {
			binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
		}
		addr, _ := netip.AddrFromSlice(raw)
		port, _ := strconv.ParseUint(digits, 16, 16)
		bound[int(port)] = append(bound[int(port)], addr.Unmap())
	}
	return lines.Err()
}

// ownAddresses returns the addresses of the host's interfaces, or nil if they are unknown.
func ownAddresses() (own []netip.Addr) {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		prefix, _ := netip.ParsePrefix(a.String())
		own = append(own, prefix.Addr())
	}
	return own
}

// IsLocal reports whether an address belongs to this host. It also returns true if the host's
// addresses cannot be determined.
func IsLocal(addr netip.Addr) bool {
	own := ownAddresses()
	return own == nil || addr.IsLoopback() || slices.Contains(own, addr)
}

// probeListeners connects to each of the agent's own client ports, and returns a fault for each
// connection that fails. This detects a host firewall that blocks the ports.
func probeListeners(ctx context.Context, addrs []net.Addr) []Fault {
	faults := make([][]Fault, len(addrs))
	var probes sync.WaitGroup
	for i, at := range addrs {
		probes.Go(func() {
			conn, err := new(net.Dialer).DialContext(ctx, at.Network(), at.String())
			switch {
			case err == nil:
				_ = conn.Close()
			case errors.Is(err, errno.AddressUnavailable):
				faults[i] = faultOf(kindPortsOut, err)
			default:
				faults[i] = faultOf(kindPortBlocked, err)
			}
		})
	}
	probes.Wait()
	return slices.Concat(faults...)
}
