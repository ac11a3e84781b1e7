package tcpmss

import (
	"net"
	"syscall"
	"testing"
)

func segmentSize(t *testing.T, conn net.Conn) (size int) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { size, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return size
}

// The connections use loopback, but Limit is told another destination.
func TestLimitAppliesToBothDirections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for destination, limited := range map[string]bool{"192.0.2.1:8300": true, "[2001:db8::1]:8300": true, "127.0.0.2:8300": false} {
		d := net.Dialer{Control: func(network, _ string, c syscall.RawConn) error { return Limit(network, destination, c) }}
		dialed, err := d.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer dialed.Close()
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		if out, in := segmentSize(t, dialed), segmentSize(t, accepted); (out <= maxBytes) != limited || (in <= maxBytes) != limited {
			t.Errorf("%s: the segments have %d and %d bytes", destination, out, in)
		}
	}
}
