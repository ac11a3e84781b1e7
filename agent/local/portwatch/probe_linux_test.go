package portwatch

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// listenRaw returns a loopback listener with the shortest backlog. Nothing accepts its connections.
func listenRaw(t *testing.T) (fd int, at netip.AddrPort) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	at = netip.MustParseAddrPort("127.0.0.1:0")
	if err := unix.Bind(fd, sockaddr(at)); err != nil {
		t.Fatal(err)
	}
	return fd, netip.AddrPortFrom(at.Addr(), localPort(fd))
}

func TestKernelProbes(t *testing.T) {
	open, openAt := listenRaw(t)
	_, closedAt := listenRaw(t)
	full, fullAt := listenRaw(t)
	if unix.Listen(open, 1000) != nil || unix.Listen(full, 0) != nil {
		t.Fatal("cannot listen")
	}
	filler, err := net.Dial("tcp", fullAt.String())
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	if !awaitEvent(full, unix.POLLIN, time.Minute) {
		t.Fatal("the backlog is empty")
	}

	probes := []Probe{{Target: openAt}, {Target: closedAt}, {Target: fullAt}, {Target: openAt, From: fullAt.Port()}}
	new(Kernel).Probe(probes, probeTimeout)
	var got []Reply
	for _, p := range probes {
		if got = append(got, p.Reply); p.From == 0 || p.From == fullAt.Port() {
			t.Errorf("the probe of %v has the source port %d", p.Target, p.From)
		}
	}
	if want := []Reply{Open, Refused, Silent, Open}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	// Probe many times, and tolerate some failures. A stall of this process can let a probe's
	// connection complete, and another process can take the source port.
	const rounds = 100
	kept := 0
	for range rounds {
		from := probes[0].From
		if new(Kernel).Probe(probes[:1], time.Minute); probes[0].Reply == Open && probes[0].From == from {
			kept++
		}
	}
	connections := 0
	for awaitEvent(open, unix.POLLIN, 0) {
		fd, _, err := unix.Accept(open)
		if err != nil {
			t.Fatal(err)
		}
		_ = unix.Close(fd)
		connections++
	}
	if connections > rounds/4 || kept < rounds*3/4 {
		t.Errorf("%d probes caused %d connections, and %d kept their source port", rounds, connections, kept)
	}
}

func TestOwnErrorsAreNoReply(t *testing.T) {
	for err, want := range map[unix.Errno]Reply{
		unix.ECONNREFUSED: Refused, unix.EHOSTUNREACH: Silent,
		unix.EMFILE: NotSent, unix.EADDRNOTAVAIL: NotSent, unix.ENETUNREACH: NotSent, unix.EPERM: NotSent,
	} {
		if got := replyOf(err); got != want {
			t.Errorf("%v: got %d, want %d", err, got, want)
		}
	}
}

func FuzzAttribute(f *testing.F) {
	f.Add([]byte{5, 0, 3, 0, 'x', 0, 0, 0, 9, 0, 1, 0x80, 'v', 'e', 't', 'h', 0})
	f.Fuzz(func(t *testing.T, list []byte) {
		if value := attribute(list, 1); len(value) > max(len(list)-unix.SizeofRtAttr, 0) {
			t.Errorf("got %d bytes of %d", len(value), len(list))
		}
	})
}
