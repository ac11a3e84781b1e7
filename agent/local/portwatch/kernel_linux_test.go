package portwatch

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// socketsAt returns the kernel's listeners with an address. It skips the test in a sandbox without sock_diag.
func socketsAt(t *testing.T, addrs ...netip.AddrPort) []Socket {
	t.Helper()
	all, err := new(Kernel).AppendListeners(nil)
	if errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.ENOENT) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(s Socket) bool { return !slices.Contains(addrs, s.Addr) })
}

func listen(t *testing.T, network, address string) (net.Listener, netip.AddrPort) {
	t.Helper()
	l, err := net.Listen(network, address)
	if network == "tcp6" && err != nil {
		t.Skipf("no IPv6: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, netip.MustParseAddrPort(l.Addr().String())
}

func TestKernelListsListeners(t *testing.T) {
	for address, network := range map[string]string{"127.0.0.1:0": "tcp4", "[::1]:0": "tcp6", "0.0.0.0:0": "tcp4", ":0": "tcp"} {
		t.Run(address, func(t *testing.T) {
			l, addr := listen(t, network, address)
			conn, err := net.Dial(network, addr.String()) // an established connection must not be listed
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			first := socketsAt(t, addr)
			if len(first) != 1 || first[0].Inode == 0 {
				t.Fatalf("the listeners at %v are %v", addr, first)
			}
			l.Close()
			if after := socketsAt(t, addr); slices.Contains(after, first[0]) {
				t.Errorf("%v is still listed", first[0])
			}
		})
	}
}

// AppendListeners finds all sockets when the kernel's list spans several datagrams.
func TestKernelListsManyListeners(t *testing.T) {
	addrs := make([]netip.AddrPort, 600)
	for i := range addrs {
		_, addrs[i] = listen(t, "tcp4", "127.0.0.1:0")
	}
	inodes := map[uint32]bool{}
	// List the sockets twice, because one list can omit a socket if another process closes a
	// listener meanwhile.
	for _, s := range slices.Concat(socketsAt(t, addrs...), socketsAt(t, addrs...)) {
		inodes[s.Inode] = true
	}
	if len(inodes) != len(addrs) {
		t.Errorf("%d of %d listeners are listed", len(inodes), len(addrs))
	}
}

func TestKernelHasLoopbackAddress(t *testing.T) {
	addrs, err := new(Kernel).Addrs()
	if !slices.Contains(addrs, netip.MustParseAddr("127.0.0.1")) {
		t.Errorf("got %v, %v", addrs, err)
	}
}

func message(kind uint16, body []byte) []byte {
	data := make([]byte, unix.NLMSG_HDRLEN)
	binary.NativeEndian.PutUint32(data, uint32(len(data)+len(body)))
	binary.NativeEndian.PutUint16(data[4:], kind)
	return append(data, body...)
}

func status(errno unix.Errno) []byte {
	return binary.NativeEndian.AppendUint32(nil, uint32(-int32(errno)))
}

func mappedSocket() []byte {
	body := make([]byte, socketSize)
	body[0] = unix.AF_INET6
	body[5] = 80
	copy(body[8:], netip.MustParseAddr("::ffff:192.0.2.1").AsSlice())
	binary.NativeEndian.PutUint32(body[68:], 7)
	return message(unix.SOCK_DIAG_BY_FAMILY, body)
}

func TestParseDump(t *testing.T) {
	list, done, err := parseDump(slices.Concat(mappedSocket(), message(unix.NLMSG_DONE, status(0))), nil)
	if want := []Socket{{netip.MustParseAddrPort("192.0.2.1:80"), 7}}; !slices.Equal(list, want) || !done || err != nil {
		t.Errorf("got %v, %v, %v, want %v", list, done, err, want)
	}
	for _, kind := range []uint16{unix.NLMSG_DONE, unix.NLMSG_ERROR} { // a kernel without tcp_diag
		if _, _, err := parseDump(message(kind, status(unix.ENOENT)), nil); !errors.Is(err, unix.ENOENT) {
			t.Errorf("message type %d: got %v, want ENOENT", kind, err)
		}
	}
	for _, data := range [][]byte{nil, mappedSocket()[:40], message(unix.SOCK_DIAG_BY_FAMILY, make([]byte, 8))} {
		if list, _, err := parseDump(data, nil); err == nil {
			t.Errorf("%x: got %v, want an error", data, list)
		}
	}
}

func FuzzParseDump(f *testing.F) {
	f.Add(slices.Concat(mappedSocket(), message(unix.NLMSG_DONE, status(0))))
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, _, _ := parseDump(data, nil); len(list)*socketSize > len(data) {
			t.Errorf("%d sockets in %d bytes", len(list), len(data))
		}
	})
}
