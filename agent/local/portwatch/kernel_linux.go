package portwatch

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// The layout of the messages; see sock_diag(7) and linux/inet_diag.h.
const (
	requestSize = 56 // struct inet_diag_req_v2
	socketSize  = 72 // struct inet_diag_msg
	tcpListen   = 10 // TCP_LISTEN
	// datagramSize is the maximum size of one datagram of a netlink dump.
	datagramSize = 32 << 10
)

// AppendListeners implements [Host] with sock_diag(7), which needs no privilege. Unlike /proc/net/tcp, it does not
// visit the established connections.
func (k *Kernel) AppendListeners(list []Socket) ([]Socket, error) {
	// The socket can be non-blocking. The kernel prepares each datagram of a dump during the
	// preceding system call, so a read never has to wait.
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	if k.buffer == nil {
		k.buffer = make([]byte, datagramSize)
	}
	list, err = k.dump(fd, unix.AF_INET, list)
	if err != nil {
		return nil, err
	}
	return k.dump(fd, unix.AF_INET6, list)
}

// dump appends the listeners of one address family.
func (k *Kernel) dump(fd int, family byte, list []Socket) ([]Socket, error) {
	var request [unix.NLMSG_HDRLEN + requestSize]byte
	binary.NativeEndian.PutUint32(request[0:], uint32(len(request)))
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := request[unix.NLMSG_HDRLEN:]
	body[0] = family
	body[1] = unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(body[4:], 1<<tcpListen)
	if _, err := unix.Write(fd, request[:]); err != nil {
		return nil, os.NewSyscallError("write", err)
	}
	for done := false; !done; {
		n, err := unix.Read(fd, k.buffer)
		if err != nil {
			return nil, os.NewSyscallError("read", err)
		}
		list, done, err = parseDump(k.buffer[:n], list)
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// parseDump appends the sockets in one datagram of a dump to list, and reports whether the dump is
// complete. It runs five times a second, so it avoids [syscall.ParseNetlinkMessage], which
// allocates for each message.
func parseDump(data []byte, list []Socket) (_ []Socket, done bool, _ error) {
	const leastSize = unix.NLMSG_HDRLEN + 4 // even NLMSG_DONE carries a 4-byte status
	for {
		if len(data) < leastSize {
			return nil, false, fmt.Errorf("sock_diag: a message has %d bytes, but needs at least %d", len(data), leastSize)
		}
		size := binary.NativeEndian.Uint32(data)
		if size < leastSize || uint64(size) > uint64(len(data)) {
			return nil, false, fmt.Errorf("sock_diag: a message claims %d bytes, of %d that are left", size, len(data))
		}
		body := data[unix.NLMSG_HDRLEN:size]
		switch binary.NativeEndian.Uint16(data[4:]) {
		case unix.NLMSG_DONE, unix.NLMSG_ERROR:
			if status := int32(binary.NativeEndian.Uint32(body)); status < 0 {
				return nil, false, os.NewSyscallError("sock_diag", unix.Errno(-status))
			}
			return list, true, nil
		case unix.SOCK_DIAG_BY_FAMILY:
			if len(body) < socketSize {
				return nil, false, fmt.Errorf("sock_diag: a socket has %d bytes, but needs %d", len(body), socketSize)
			}
			list = append(list, parseSocket(body))
		}
		next := (int(size) + unix.NLMSG_ALIGNTO - 1) &^ (unix.NLMSG_ALIGNTO - 1)
		if next >= len(data) {
			return list, false, nil
		}
		data = data[next:]
	}
}

// parseSocket decodes a struct inet_diag_msg.
func parseSocket(body []byte) Socket {
	addr := netip.AddrFrom4([4]byte(body[8:]))
	if body[0] == unix.AF_INET6 {
		addr = netip.AddrFrom16([16]byte(body[8:])).Unmap() // Java binds IPv4 addresses in their mapped form
	}
	return Socket{Addr: netip.AddrPortFrom(addr, binary.BigEndian.Uint16(body[4:])), Inode: binary.NativeEndian.Uint32(body[68:])}
}
