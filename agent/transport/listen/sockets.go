// Package listen opens the sockets of an agent, and limits how many connections each
// client may have.
package listen

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Sockets holds the listening sockets of an agent.
type Sockets struct {
	// HTTP holds the TCP and Unix listeners of the HTTP API.
	HTTP []net.Listener
	// HTTPS holds the listeners of the HTTP API that use TLS.
	HTTPS []net.Listener
	// DNSPackets and DNSStreams hold the UDP and TCP sockets of DNS. Elements with the same index
	// have the same address.
	DNSPackets []net.PacketConn
	DNSStreams []net.Listener
	// DNSTLS holds the listeners for DNS over TLS.
	DNSTLS []net.Listener
	// Server is the listener of the server port, which carries Raft and RPC.
	Server net.Listener
	// Protocols are listeners of the etcd and ZooKeeper ports that are already bound, by
	// [Protocol.Name]. [Sockets.OpenProtocol] uses them instead of the configured addresses.
	Protocols map[string]net.Listener

	limiter   Limiter        // nil before [Sockets.Open]
	protocols []net.Listener // see [Sockets.OpenProtocol]
	inherited *Inherited
	lasting   []syscall.Conn
}

// Config lists the addresses on which an agent listens, and the settings of those listeners.
type Config struct {
	// Server is the address of the server port. If it is empty, the port is not opened.
	Server string
	// HTTP holds the addresses of the HTTP API, each as "host:port" or "unix://PATH".
	HTTP []string
	// HTTPS holds the addresses of the HTTP API over TLS, in the same form as HTTP.
	HTTPS []string
	TLS   TLS
	// HTTPConnsPerClient is the maximum number of connections from one client address to each HTTP
	// or HTTPS socket. Zero or less means unlimited.
	HTTPConnsPerClient int
	// HTTPLimiter enforces HTTPConnsPerClient.
	HTTPLimiter Limiter
	// Unix sets the owner and the file mode of Unix sockets.
	Unix Owner
	// DNS holds the addresses of the DNS server. Each gets a UDP and a TCP socket.
	DNS []string
	// DNSTLS holds the addresses for DNS over TLS, and SecureDNS their TLS settings.
	DNSTLS    []string
	SecureDNS TLS
	// FileLimit is the process's limit of open files, or zero if that is unknown. A low limit
	// reduces the number of connections for DNS over TLS.
	FileLimit uint64
	// Files limits the connections for DNS over TCP and over TLS.
	Files *FileBudget
	// Inherited holds sockets from the service manager, which are used instead of binding the same
	// addresses again.
	Inherited *Inherited
	Logger    *slog.Logger
}

// OpenServer performs only the first steps of [Sockets.Open]: it closes the inherited sockets that
// c does not need, and opens the server port.
func (s *Sockets) OpenServer(c Config) error {
	s.inherited = c.Inherited
	s.inherited.closeUnused(c)
	if c.Server != "" && s.Server == nil {
		l, err := bind(s.inherited, net.Listen, "tcp", c.Server)
		if err != nil {
			return openError("server", "ports.server", c.Server, err)
		}
		s.Server = l
	}
	return nil
}

// Open opens the sockets that c lists. It skips each kind of socket, such as HTTP, that s already
// has. An error names the setting that supplied the address. After an error, the caller must call
// [Sockets.Close] to close the sockets that were opened.
func (s *Sockets) Open(c Config) error {
	if err := s.OpenServer(c); err != nil {
		return err
	}
	s.inherited.logRelease(c.Logger)
	if s.HTTP == nil {
		for _, address := range c.HTTP {
			l, err := s.openHTTP("http", address, c.Unix, c.Logger)
			if err != nil {
				return err
			}
			s.HTTP = append(s.HTTP, l)
		}
	}
	if s.HTTPS == nil {
		for _, address := range c.HTTPS {
			l, err := s.openHTTP("https", address, c.Unix, c.Logger)
			if err != nil {
				return err
			}
			s.HTTPS = append(s.HTTPS, l)
		}
	}
	// The listeners are about to be wrapped in place. Clone the slices, which may belong to the
	// caller.
	s.HTTP, s.HTTPS = slices.Clone(s.HTTP), slices.Clone(s.HTTPS)
	s.limitBy(c)
	if s.DNSPackets == nil {
		for _, address := range c.DNS {
			if err := s.openDNS(address); err != nil {
				return err
			}
		}
	}
	s.DNSStreams = slices.Clone(s.DNSStreams)
	for i, l := range s.DNSStreams {
		s.DNSStreams[i] = countDNS(l, "DNS", c)
	}
	if s.DNSTLS == nil {
		limit := newDNSTLSLimit(c.FileLimit, c.SecureDNS.Logger)
		for _, address := range c.DNSTLS {
			l, err := adoptOrBind(s, net.Listen, "tcp", address)
			if err != nil {
				return openError("DNS over TLS", "ports.dns_tls", address, err)
			}
			s.DNSTLS = append(s.DNSTLS, limit.secure(l, c))
		}
	}
	return nil
}

// ServerPort is the number of the server port, or zero if there is none.
func (s *Sockets) ServerPort() int {
	if s.Server == nil {
		return 0
	}
	_, port, err := net.SplitHostPort(s.Server.Addr().String())
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(port)
	return n
}

// SetHTTPConnsPerClient changes the limit of HTTP connections per client address. It does not close
// existing connections.
func (s *Sockets) SetHTTPConnsPerClient(limit int) {
	if s.limiter != nil {
		s.limiter.SetLimit(limit)
	}
}

// Close closes all sockets, and ignores those that are already closed. It may be called more than
// once.
func (s *Sockets) Close() error {
	var err error
	closeOne := func(c interface{ Close() error }) {
		if failure := c.Close(); !errors.Is(failure, net.ErrClosed) {
			err = errors.Join(err, failure)
		}
	}
	if s.Server != nil {
		closeOne(s.Server)
	}
	for _, l := range slices.Concat(s.HTTP, s.HTTPS, s.DNSStreams, s.DNSTLS, s.protocols) {
		closeOne(l)
	}
	for _, c := range s.DNSPackets {
		closeOne(c)
	}
	if s.inherited != nil { // s may never have been opened
		s.inherited.closeIf(func(inheritedSocket) bool { return true })
	}
	return err
}

// openHTTP opens a socket for http or https.
func (s *Sockets) openHTTP(protocol, address string, owner Owner, logger *slog.Logger) (net.Listener, error) {
	path, unix := strings.CutPrefix(address, "unix://")
	if !unix {
		l, err := adoptOrBind(s, net.Listen, "tcp", address)
		if err != nil {
			return nil, openError(strings.ToUpper(protocol), "ports."+protocol, address, err)
		}
		return l, nil
	}
	if l, ok := s.inherited.take(endpointOf("unix", path)).Closer.(net.Listener); ok {
		return l, nil // the socket unit sets its owner and mode
	}
	l, err := openUnix(path, owner, logger)
	if err != nil {
		return nil, openError(strings.ToUpper(protocol), "addresses."+protocol, address, err)
	}
	return l, nil
}

// openDNS opens UDP and TCP sockets of one address. With port 0 both get the port that
// the kernel chose for UDP.
func (s *Sockets) openDNS(address string) error {
	packets, streams, err := s.openPair(address)
	for try := 1; err != nil && strings.HasSuffix(address, ":0") && try < portTries; try++ {
		// The port that the kernel chose for UDP may be in use for TCP, so try another port.
		packets, streams, err = s.openPair(address)
	}
	if err != nil {
		return openError("DNS", "ports.dns", address, err)
	}
	s.DNSPackets = append(s.DNSPackets, packets)
	s.DNSStreams = append(s.DNSStreams, streams)
	return nil
}

// openPair opens a UDP and a TCP socket on the same address. If either fails, neither stays open.
func (s *Sockets) openPair(address string) (net.PacketConn, net.Listener, error) {
	packets, err := adoptOrBind(s, net.ListenPacket, "udp", address)
	if err != nil {
		return nil, nil, err
	}
	streams, err := adoptOrBind(s, net.Listen, "tcp", packets.LocalAddr().String())
	if err != nil {
		return nil, nil, errors.Join(err, packets.Close())
	}
	return packets, streams, nil
}

func openError(what, setting, address string, err error) error {
	return fmt.Errorf("cannot listen for %s on %s (see %s): %w", what, address, setting, err)
}

// ClientPorts returns the TCP addresses of the HTTP, HTTPS and DNS listeners. It omits the other
// protocols, because merely connecting to their ports can make the agent contact a server.
func (s *Sockets) ClientPorts() (addrs []net.Addr) {
	for _, group := range [][]net.Listener{s.HTTP, s.HTTPS, s.DNSStreams} {
		for _, l := range group {
			if l.Addr().Network() == "tcp" {
				addrs = append(addrs, l.Addr())
			}
		}
	}
	return addrs
}
