package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
)

// Destination describes a connection that a check is about to open.
type Destination struct {
	// Addr is the address after name resolution. It is invalid if only an HTTP proxy can resolve the name.
	Addr netip.AddrPort
	// Redirected is set if an HTTP redirect led to another host or port than that of the definition.
	Redirected bool
	// ConnectOnly is set for a TCP check without TLS, which neither sends nor reads data.
	ConnectOnly bool
}

// Destination returns the check's target. ok is false unless that is written as an IP address.
func (d *Definition) Destination() (to Destination, ok bool) {
	addr, err := netip.ParseAddrPort(d.hostPort())
	return Destination{Addr: addr, ConnectOnly: d.connectsOnly()}, err == nil
}

func (d *Definition) connectsOnly() bool { return d.Kind() == TCP && !d.TCPUseTLS }

// dialer opens the connections of a run. It travels in the run's context, as that is the only way in which an HTTP
// request can tell its dial about a redirect. The zero value dials any address.
type dialer struct {
	permit                  func(Destination) error
	fake                    func(ctx context.Context, network, address string) (net.Conn, error)
	ports                   *portFollower // learns the addresses of the target; may be nil
	redirected, connectOnly bool
	noProxy                 bool
}

type dialerKey struct{}

func dialerOf(ctx context.Context) dialer {
	d, _ := ctx.Value(dialerKey{}).(dialer)
	return d
}

// dialingChecker runs a checker with a dialer.
type dialingChecker struct {
	checker
	dialer dialer
}

func (c *dialingChecker) check(ctx context.Context) result {
	return c.checker.check(context.WithValue(ctx, dialerKey{}, c.dialer))
}

// dial opens a connection with the dialer of ctx.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialerOf(ctx).dial(ctx, network, address)
}

func (d dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.connect(ctx, network, address)
	if err == nil && d.ports != nil && !d.redirected {
		d.ports.recordConnection(conn.RemoteAddr())
	}
	return conn, err
}

func (d dialer) connect(ctx context.Context, network, address string) (net.Conn, error) {
	if d.fake == nil {
		// Control sees each resolved address, so a name cannot change its meaning after it was permitted.
		return (&net.Dialer{Control: d.control}).DialContext(ctx, network, address)
	}
	if err := d.control(network, address, nil); err != nil {
		return nil, err
	}
	return d.fake(ctx, network, address)
}

func (d dialer) control(_, address string, _ syscall.RawConn) error {
	if strings.HasPrefix(address, ":") {
		address = "0.0.0.0" + address
	}
	to, err := netip.ParseAddrPort(address)
	if err == nil && d.ports != nil && !d.redirected {
		d.ports.record(to)
	}
	if d.permit == nil {
		return nil
	}
	if err != nil {
		return err
	}
	return d.permit(Destination{Addr: to, Redirected: d.redirected, ConnectOnly: d.connectOnly})
}

// dialTLS returns a function like [dial] that also completes a TLS handshake with the host of address. It may modify config.
func dialTLS(config *tls.Config, address string) func(ctx context.Context, network, address string) (net.Conn, error) {
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // the dial reports an error
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		return secure, nil
	}
}

// proxyFor returns the proxy that the environment names for a request. A fake network has none.
func proxyFor(r *http.Request) (*url.URL, error) {
	if d := dialerOf(r.Context()); d.noProxy || d.fake != nil {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}

// guardedTransport applies [Options.Permit] to each request of an HTTP check, and tells the dialer about redirects and proxies.
type guardedTransport struct {
	*http.Transport
	origin string // the host and port of the definition
}

func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	d := dialerOf(r.Context())
	d.redirected = urlHostPort(r.URL) != t.origin
	if proxy, _ := t.Proxy(r); proxy != nil { // the transport reports an error
		for _, target := range proxiedTargets(r, proxy) {
			if err := d.permitProxied(r.Context(), target); err != nil {
				return nil, err
			}
		}
		d.permit = nil // the operator chose the proxy's own address
		d.ports = nil  // a restart of the proxy says nothing about the target
	}
	return t.Transport.RoundTrip(r.WithContext(context.WithValue(r.Context(), dialerKey{}, d)))
}

// proxiedTargets returns the hosts and ports that a request names to a proxy. Unless it uses a tunnel, net/http puts
// the Host header into the URI that the proxy fetches.
func proxiedTargets(r *http.Request, proxy *url.URL) []string {
	targets := []string{urlHostPort(r.URL)}
	tunnel := r.URL.Scheme == "https" || proxy.Scheme == "socks5" || proxy.Scheme == "socks5h"
	if !tunnel && r.Host != "" && r.Host != r.URL.Host {
		targets = append(targets, urlHostPort(&url.URL{Host: r.Host}))
	}
	return targets
}

// permitProxied judges a target that a proxy will dial, by the addresses that this host finds for it.
func (d dialer) permitProxied(ctx context.Context, target string) error {
	if d.permit == nil {
		return nil
	}
	host, digits, _ := net.SplitHostPort(target)
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return err
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", cmp.Or(host, "0.0.0.0"))
	if err != nil {
		addrs = []netip.Addr{{}}
	}
	for _, addr := range addrs {
		if err := d.permit(Destination{Addr: netip.AddrPortFrom(addr.Unmap(), uint16(port)), Redirected: d.redirected}); err != nil {
			return err
		}
	}
	return nil
}
