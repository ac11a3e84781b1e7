package portwatch

import (
	"errors"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Probe implements [Network]. It starts TCP handshakes, but never completes them, so the target's
// application sees no connection.
//
// With TCP_QUICKACK off, the kernel delays the final ACK of a handshake by 200 ms. Closing the
// socket before then, with a linger time of zero, sends a reset instead.
func (*Kernel) Probe(probes []Probe, timeout time.Duration) {
	sockets := make([]unix.PollFd, len(probes)) // poll ignores negative descriptors
	waiting := 0
	for i := range probes {
		fd, err := beginProbe(&probes[i])
		sockets[i] = unix.PollFd{Fd: int32(fd), Events: unix.POLLOUT}
		probes[i].Reply = replyOf(err)
		if err == nil {
			waiting++
		}
	}
	// Poll once more after the deadline. Otherwise, if this process stalls, replies that arrived in
	// time would be mistaken for silence.
	deadline, timedOut := time.Now().Add(timeout), false
	for waiting > 0 && !timedOut {
		left := max(time.Until(deadline).Milliseconds(), 0)
		_, err := unix.Poll(sockets, int(left))
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			break
		}
		timedOut = left == 0
		for i := range sockets {
			if s := &sockets[i]; s.Revents != 0 {
				probes[i].Reply = replyAt(s)
				_ = unix.Close(int(s.Fd))
				s.Fd = -1
				waiting--
			}
		}
	}
	for i, s := range sockets {
		if s.Fd < 0 {
			continue
		}
		_ = unix.Close(int(s.Fd))
		if timedOut {
			probes[i].Reply = Silent
		}
	}
}

// beginProbe sends the SYN packet of a handshake, and records its source port in p.From. It returns
// the socket, or -1 and an error.
func beginProbe(p *Probe) (int, error) {
	family, wildcard := unix.AF_INET6, netip.IPv6Unspecified()
	if p.Target.Addr().Is4() {
		family, wildcard = unix.AF_INET, netip.IPv4Unspecified()
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, err
	}
	err = errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0),
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
	)
	if err == nil && p.From != 0 {
		if err := unix.Bind(fd, sockaddr(netip.AddrPortFrom(wildcard, p.From))); err != nil {
			p.From = 0 // the port is in use, so let the kernel choose
		}
	}
	if err == nil {
		err = unix.Connect(fd, sockaddr(p.Target))
	}
	if err != nil && !errors.Is(err, unix.EINPROGRESS) {
		_ = unix.Close(fd)
		return -1, err
	}
	if p.From == 0 {
		p.From = localPort(fd)
	}
	return fd, nil
}

func sockaddr(at netip.AddrPort) unix.Sockaddr {
	if at.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}
	}
	return &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}
}

// localPort returns the port of a socket, or zero.
func localPort(fd int) uint16 {
	switch at, _ := unix.Getsockname(fd); at := at.(type) {
	case *unix.SockaddrInet4:
		return uint16(at.Port)
	case *unix.SockaddrInet6:
		return uint16(at.Port)
	}
	return 0
}

// replyAt returns the outcome of the probe on socket s, after poll has reported an event for it.
func replyAt(s *unix.PollFd) Reply {
	if s.Revents&(unix.POLLERR|unix.POLLHUP) == 0 {
		return Open
	}
	code, err := unix.GetsockoptInt(int(s.Fd), unix.SOL_SOCKET, unix.SO_ERROR)
	if err != nil {
		return NotSent
	}
	return replyOf(unix.Errno(code))
}

// replyOf converts the error of a handshake to a [Reply]. Errors such as a lack of descriptors,
// ports or routes are problems of this host, and yield NotSent.
func replyOf(err error) Reply {
	switch {
	case errors.Is(err, unix.ECONNREFUSED):
		return Refused
	case errors.Is(err, unix.EHOSTUNREACH):
		return Silent
	}
	return NotSent
}

// CanProbe implements [Network] by probing a loopback listener of its own. The test is needed
// because some sandboxes accept the socket options but ignore them.
func (*Kernel) CanProbe() error {
	listener, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(listener)
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if err := errors.Join(unix.Bind(listener, sockaddr(netip.AddrPortFrom(loopback, 0))), unix.Listen(listener, 1)); err != nil {
		return os.NewSyscallError("listen", err)
	}
	fd, err := beginProbe(&Probe{Target: netip.AddrPortFrom(loopback, localPort(listener))})
	if err != nil {
		return os.NewSyscallError("connect", err)
	}
	defer unix.Close(fd)
	if !awaitEvent(fd, unix.POLLOUT, probeTimeout) {
		return errors.New("a handshake on the loopback interface got no response")
	}
	if awaitEvent(listener, unix.POLLIN, selfTestTime) {
		return errors.New("the kernel completes handshakes although TCP_QUICKACK is off")
	}
	return nil
}

// awaitEvent waits up to timeout for a poll event on fd. It reports whether event occurred, with no
// other event such as an error.
func awaitEvent(fd int, event int16, timeout time.Duration) bool {
	sockets := []unix.PollFd{{Fd: int32(fd), Events: event}}
	for {
		if _, err := unix.Poll(sockets, int(timeout.Milliseconds())); !errors.Is(err, unix.EINTR) {
			return sockets[0].Revents == event
		}
	}
}
