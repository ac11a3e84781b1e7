package listen

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// Inherited holds the sockets that a service manager has passed to this process, until [Sockets.Open] adopts
// them. The zero value has none. Its methods are safe for concurrent use.
type Inherited struct {
	restarted bool // the previous process stored sockets

	mu       sync.Mutex
	sockets  []inheritedSocket
	released bool // Release has closed a socket
}

type inheritedSocket struct {
	io.Closer // a net.Listener or a net.PacketConn
	addr      net.Addr
	// activated is true if the socket belongs to a systemd socket unit. The agent may be unable to
	// bind that address itself.
	activated bool
}

// Inherit converts the files that the service manager passed into sockets, and closes the files.
// stored holds the sockets that the previous agent process left with the service manager, and
// activated those of systemd socket units.
func Inherit(stored, activated []*os.File) *Inherited {
	in := &Inherited{restarted: len(stored) > 0}
	for i, file := range slices.Concat(stored, activated) {
		if l, err := net.FileListener(file); err == nil {
			in.sockets = append(in.sockets, inheritedSocket{l, l.Addr(), i >= len(stored)})
		} else if p, err := net.FilePacketConn(file); err == nil {
			in.sockets = append(in.sockets, inheritedSocket{p, p.LocalAddr(), i >= len(stored)})
		}
		_ = file.Close()
	}
	return in
}

// Restarted reports whether the previous agent process left sockets with the service manager.
func (in *Inherited) Restarted() bool { return in.restarted }

// Release closes the previous process's sockets that have not been adopted yet, so that their
// clients stop waiting. Sockets of socket units stay open. [Sockets.Open] later binds the released
// addresses again.
func (in *Inherited) Release() {
	in.closeIf(func(s inheritedSocket) bool {
		in.released = in.released || !s.activated
		return !s.activated
	})
}

// closeIf closes and forgets the sockets for which unwanted returns true. It calls unwanted with the lock held.
func (in *Inherited) closeIf(unwanted func(inheritedSocket) bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	var kept []inheritedSocket
	for _, s := range in.sockets {
		if unwanted(s) {
			_ = s.Close()
		} else {
			kept = append(kept, s)
		}
	}
	in.sockets = kept
}

// closeUnused closes the inherited sockets whose addresses are not in c. Such a socket could
// overlap with a configured address, and prevent the agent from binding it.
func (in *Inherited) closeUnused(c Config) {
	wanted := map[endpoint]bool{}
	for _, address := range slices.Concat(c.HTTP, c.HTTPS, c.DNS, c.DNSTLS) {
		if path, unix := strings.CutPrefix(address, "unix://"); unix {
			wanted[endpointOf("unix", path)] = true
		} else {
			wanted[endpointOf("tcp", address)] = true
		}
	}
	for _, address := range c.DNS {
		wanted[endpointOf("udp", address)] = true
	}
	in.closeIf(func(s inheritedSocket) bool {
		at := s.endpoint()
		used := wanted[at]
		delete(wanted, at)
		if !used && s.activated {
			c.Logger.Warn("requests to a socket of a socket unit will get no response: it matches no HTTP or DNS address in the configuration, or another socket already does",
				"network", s.addr.Network(), "address", s.addr.String())
		}
		return !used
	})
}

// logRelease logs that the ports were closed during a slow start, if [Inherited.Release] closed
// any.
func (in *Inherited) logRelease(logger *slog.Logger) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.released {
		logger.Info("the HTTP and DNS ports were closed during a slow start, so that clients could fail over")
	}
}

// take removes and returns the inherited socket that is bound to at. It returns the zero value if
// there is none.
func (in *Inherited) take(at endpoint) (socket inheritedSocket) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if i := slices.IndexFunc(in.sockets, func(s inheritedSocket) bool { return s.endpoint() == at }); i >= 0 {
		socket = in.sockets[i]
		in.sockets = slices.Delete(in.sockets, i, i+1)
	}
	return socket
}

// endpoint identifies a socket by network and address. All wildcard addresses are treated as equal,
// because Go binds both IPv4 and IPv6 for each of them.
type endpoint struct{ network, address string }

func endpointOf(network, address string) endpoint {
	if at, err := netip.ParseAddrPort(address); err == nil {
		ip := at.Addr().Unmap()
		if ip.IsUnspecified() {
			ip = netip.IPv6Unspecified()
		}
		address = netip.AddrPortFrom(ip, at.Port()).String()
	}
	return endpoint{network, address}
}

func (s inheritedSocket) endpoint() endpoint { return endpointOf(s.addr.Network(), s.addr.String()) }

// adoptOrBind returns the inherited socket that is bound to address, or opens a new socket if there
// is none. It also records the socket as one to keep open for the next agent process, if it
// qualifies; see [Sockets.Lasting].
func adoptOrBind[S any](s *Sockets, open func(network, address string) (S, error), network, address string) (socket S, err error) {
	inherited := s.inherited.take(endpointOf(network, address))
	socket, found := inherited.Closer.(S)
	if !found {
		if socket, err = bind(s.inherited, open, network, address); err != nil {
			return socket, err
		}
	}
	if conn, ok := any(socket).(syscall.Conn); ok && !inherited.activated && !strings.HasSuffix(address, ":0") {
		s.lasting = append(s.lasting, conn)
	}
	return socket, nil
}

// bind opens a socket. After a restart, it waits briefly for an address that is in use, because the service
// manager closes its copies of the previous sockets asynchronously.
func bind[S any](in *Inherited, open func(network, address string) (S, error), network, address string) (S, error) {
	for began := time.Now(); ; time.Sleep(rebindPause) {
		socket, err := open(network, address)
		if !in.restarted || !errors.Is(err, errno.AddressInUse) || time.Since(began) >= rebindTimeout {
			return socket, err
		}
	}
}

// Lasting returns the TCP and UDP sockets of HTTP and DNS that the service manager should keep open
// for the next agent process. It omits the sockets of socket units, and sockets whose port the
// kernel chose.
func (s *Sockets) Lasting() []syscall.Conn { return s.lasting }
