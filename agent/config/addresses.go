package config

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// unixScheme is the prefix that marks an address as the path of a Unix socket.
const unixScheme = "unix://"

// off is the port number of a disabled listener.
const off = -1

func (r *resolver) ports() {
	p := &r.out.Ports
	p.DNS = r.number("ports.dns")
	p.HTTP = r.number("ports.http")
	p.Server = r.number("ports.server")
	p.SerfLAN = r.number("ports.serf_lan")
	p.SerfWAN = r.number("ports.serf_wan")
	for _, path := range []string{"ports.server", "ports.serf_lan"} {
		if port := r.number(path); port <= 0 {
			r.fail(path, " must be from 1 to %d, but is %d: this port cannot be disabled", MaxPort, port)
		}
	}
	// The gRPC ports belong to the service mesh, which Muster does not have, so they stay disabled
	// even if they are configured.
	p.HTTPS, p.DNSTLS, p.GRPC, p.GRPCTLS = off, off, off, off
	p.HTTPS = r.tlsPort("ports.https")
	p.DNSTLS = r.tlsPort("ports.dns_tls")
	if r.boolean("dns_config.over_https") && p.HTTPS == off {
		r.noteAs(incident.ConfigIgnored, "dns_config.over_https", " has no effect because HTTPS is disabled: set ports.https and a certificate")
	}
	for _, what := range []string{"sidecar", "proxy", "expose"} {
		low, high := "ports."+what+"_min_port", "ports."+what+"_max_port"
		if r.isUserSet(low) && r.isUserSet(high) && r.number(low) > r.number(high) {
			r.fail(high, " = %d is less than %s = %d", r.number(high), low, r.number(low))
		}
	}
}

// tlsPort returns the port number of a TLS listener for clients. It returns off if the port is
// disabled, or if the agent has no certificate. A port without a certificate is only a warning,
// because some deployment tools set the HTTPS port on every agent.
func (r *resolver) tlsPort(path string) int {
	port := r.number(path)
	switch {
	case port <= 0:
		return off
	case r.text(r.tlsKey("https", "cert_file")) == "" && !r.boolean("auto_encrypt.tls"):
		r.noteAs(incident.ConfigIgnored, path, " = %d has no effect: no certificate is configured, so the port is not opened", port)
		return off
	}
	return port
}

func (r *resolver) addresses() {
	c := r.out
	c.BindAddr = r.address("bind_addr")
	// Falling back to the default would open the ports on every interface.
	if !c.BindAddr.IsValid() && r.text("bind_addr") == "" {
		r.fail("bind_addr", " must not be empty")
	}
	c.AdvertiseIPv4 = r.family("advertise_addr_ipv4", netip.Addr.Is4)
	c.AdvertiseIPv6 = r.family("advertise_addr_ipv6", netip.Addr.Is6)
	c.AdvertiseWANIPv4 = r.family("advertise_addr_wan_ipv4", netip.Addr.Is4)
	c.AdvertiseWANIPv6 = r.family("advertise_addr_wan_ipv6", netip.Addr.Is6)

	c.AdvertiseAddr = r.advertised("advertise_addr")
	if !c.AdvertiseAddr.IsValid() && c.BindAddr.IsValid() && r.text("advertise_addr") == "" {
		c.AdvertiseAddr = r.defaultAdvertise()
	}
	c.AdvertiseAddrWAN = r.advertised("advertise_addr_wan")
	if !c.AdvertiseAddrWAN.IsValid() {
		c.AdvertiseAddrWAN = c.AdvertiseAddr
	}
	fill(c.AdvertiseAddr, &c.AdvertiseIPv4, &c.AdvertiseIPv6)
	fill(c.AdvertiseAddrWAN, &c.AdvertiseWANIPv4, &c.AdvertiseWANIPv6)
}

// fill stores main in *v4 or *v6, depending on its address family, unless that variable already
// holds an address.
func fill(main netip.Addr, v4, v6 *netip.Addr) {
	switch {
	case main.Is4() && !v4.IsValid():
		*v4 = main
	case main.Is6() && !v6.IsValid():
		*v6 = main
	}
}

// expanded returns the space-separated addresses in a setting, after expanding its go-sockaddr
// template, if it has one.
func (r *resolver) expanded(path string) []string {
	return r.expandTemplate(r.in[path].pos, path, r.text(path))
}

// expandTemplate expands the go-sockaddr template in text, if there is one, and splits the result
// at whitespace. Errors are reported at pos for the key path.
func (r *resolver) expandTemplate(pos Pos, path, text string) []string {
	if strings.Contains(text, "{{") {
		filled, err := r.host.expand(text)
		if err != nil {
			r.errs.add(pos, "%s: cannot expand the template %q: %v", path, shorten(text), err)
			return nil
		}
		switch {
		case strings.TrimSpace(filled) != "":
		case r.isAdditionalAddress(path):
			r.note(path, " is ignored: the template %q returned no address", shorten(text))
		default:
			r.errs.add(pos, "%s: the template %q returned no address", path, shorten(text))
		}
		text = filled
		r.recordTemplateResult(path, strings.Fields(text))
	}
	return strings.Fields(text)
}

// isAdditionalAddress reports whether the agent can work without the address of a configuration
// key, which the argument path names. Hosts that have no such address can then share a
// configuration file with hosts that have one.
func (r *resolver) isAdditionalAddress(path string) bool {
	switch path {
	case "advertise_addr_wan_ipv4", "advertise_addr_wan_ipv6":
		return true
	case "advertise_addr_ipv4": // see defaultAdvertise for when this is the main address
		return r.text("advertise_addr") != "" || r.out.BindAddr != netip.IPv4Unspecified()
	case "advertise_addr_ipv6":
		return r.text("advertise_addr") != "" || r.out.BindAddr != netip.IPv6Unspecified()
	case "advertise_addr_wan": // a server in the WAN pool would advertise an unreachable LAN address
		return !r.boolean("server") || r.out.Ports.SerfWAN <= 0
	}
	return false
}

// recordTemplateResult records the addresses that a key's template returned, so that [Compare] can
// detect a change in them.
func (r *resolver) recordTemplateResult(path string, words []string) {
	if r.out.templateResults == nil {
		r.out.templateResults = map[string][]string{}
	}
	all := append(r.out.templateResults[path], words...)
	slices.Sort(all)
	r.out.templateResults[path] = slices.Compact(all)
}

// address returns the single IP address in a setting. It returns the zero address if the setting is
// empty or invalid.
func (r *resolver) address(path string) netip.Addr {
	words := r.expanded(path)
	switch len(words) {
	case 0:
		return netip.Addr{}
	case 1:
		return r.ip(path, words[0])
	}
	r.fail(path, " must be one address, but there are %d: %s", len(words), strings.Join(words, ", "))
	return netip.Addr{}
}

func (r *resolver) ip(path, word string) netip.Addr {
	ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(word, "["), "]"))
	if err != nil {
		r.fail(path, " must be an IP address, but is %q", shorten(word))
		return netip.Addr{}
	}
	return ip.Unmap()
}

// advertised is like [resolver.address] for an address that is advertised to other agents. It
// rejects wildcard addresses such as 0.0.0.0.
func (r *resolver) advertised(path string) netip.Addr {
	ip := r.address(path)
	if ip.IsValid() && ip.IsUnspecified() {
		r.fail(path, " = %s is not reachable by other agents", ip)
		return netip.Addr{}
	}
	return ip
}

func (r *resolver) family(path string, belongs func(netip.Addr) bool) netip.Addr {
	ip := r.advertised(path)
	if ip.IsValid() && !belongs(ip) {
		r.fail(path, " = %s has the wrong address family", ip)
		return netip.Addr{}
	}
	return ip
}

// defaultAdvertise returns the address to advertise when advertise_addr is not set. It prefers a
// specific bind address, and then advertise_addr_ipv4 or advertise_addr_ipv6. Otherwise it picks
// the host's only private IPv4 address, or the only public IPv6 address if the bind address is
// IPv6.
func (r *resolver) defaultAdvertise() netip.Addr {
	bind, explicit := r.out.BindAddr, r.out.AdvertiseIPv4
	fits, what := privateIPv4, "private IPv4"
	if bind.Is6() {
		fits, what, explicit = publicIPv6, "public IPv6", r.out.AdvertiseIPv6
	}
	switch {
	case !bind.IsUnspecified():
		return bind
	case explicit.IsValid():
		return explicit
	}
	all, err := r.host.addresses()
	if err != nil {
		r.fail("advertise_addr", " is not set, and the addresses of this host cannot be found: %v", err)
		return netip.Addr{}
	}
	found := unique(all, fits)
	if local := unique(all, isLocal); len(found) == 0 && len(local) == 1 && bind.Is4() {
		r.note("advertise_addr", " is not set; advertising %s, the only non-public IPv4 address of this host: %s, so other networks cannot reach it", local[0], localUse(local[0]))
		return local[0]
	}
	if len(found) == 1 {
		return found[0]
	}
	if r.out.DataDir == "" && !r.out.Dev && !r.isUserSet("bind_addr") {
		// The user has configured nothing yet, so report only the missing data_dir.
		return netip.Addr{}
	}
	const text = " must be set: with bind_addr = %q the agent advertises the %s address of this host, but it has "
	if len(found) > 1 {
		r.fail("advertise_addr", text+"%d: %s", bind, what, len(found), names(found))
		return netip.Addr{}
	}
	if len(all) == 0 && !r.host.starts {
		r.note("advertise_addr", " is not set: the agent advertises the %s address of its host, but this host has only loopback addresses", what)
		return netip.Addr{}
	}
	advice := ""
	if others := unique(all, func(ip netip.Addr) bool { return ip.Is4() == bind.Is4() && ip.IsGlobalUnicast() }); len(others) == 1 {
		advice = fmt.Sprintf("; advertise_addr = %q selects that address", others[0])
	}
	r.fail("advertise_addr", text+"none (its addresses: %s)%s", bind, what, names(all), advice)
	return netip.Addr{}
}

// unique returns the addresses for which fits returns true, without duplicates.
func unique(all []netip.Addr, fits func(netip.Addr) bool) []netip.Addr {
	var found []netip.Addr
	for _, ip := range all {
		if fits(ip) && !slices.Contains(found, ip) {
			found = append(found, ip)
		}
	}
	return found
}

// localUse describes the purpose of a reserved IPv4 address that is neither private nor public. It
// returns "" for other addresses. As in Consul, a host without a private address can advertise such
// a reserved address.
func localUse(ip netip.Addr) string {
	for _, network := range []struct{ prefix, use string }{
		{"169.254.0.0/16", "it is link-local (RFC 3927)"},
		{"192.0.0.0/24", "it is reserved for protocol assignments (RFC 6890)"},
		{"192.0.2.0/24", "it is reserved for documentation (RFC 5737)"},
	} {
		if netip.MustParsePrefix(network.prefix).Contains(ip) {
			return network.use
		}
	}
	return ""
}

func isLocal(ip netip.Addr) bool { return localUse(ip) != "" }

// privateIPv4 reports whether ip is in a private IPv4 network (RFC 1918), or in the shared address
// space for carrier-grade NAT (RFC 6598).
func privateIPv4(ip netip.Addr) bool {
	shared := netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64, 0, 0}), 10)
	return ip.Is4() && (ip.IsPrivate() || shared.Contains(ip))
}

// publicIPv6 reports whether ip is a global IPv6 address, which excludes unique local (RFC 4193)
// and link-local addresses.
func publicIPv6(ip netip.Addr) bool {
	return ip.Is6() && ip.IsGlobalUnicast() && !ip.IsPrivate()
}

func names(ips []netip.Addr) string {
	if len(ips) == 0 {
		return "none"
	}
	return strings.Join(convertList(ips, netip.Addr.String), ", ")
}

// listener describes an address on which the agent will listen for one protocol.
type listener struct {
	what string
	path string // the configuration key that sets the port
	at   netip.AddrPort
}

// listeners resolves the listen addresses of the client protocols, such as HTTP and DNS. It reports
// an error if any two of the agent's listeners would use the same address and port.
func (r *resolver) listeners() {
	r.adaptHTTPConnLimit()
	c := r.out
	for _, word := range r.expanded("client_addr") {
		if ip := r.ip("client_addr", word); ip.IsValid() {
			c.ClientAddrs = append(c.ClientAddrs, ip.String())
		}
	}
	if r.text("client_addr") == "" {
		r.note("client_addr", " is empty: HTTP and DNS are disabled unless the addresses block sets their addresses")
	}
	dns, _ := r.client("DNS", "dns", c.Ports.DNS, false)
	http, sockets := r.client("HTTP", "http", c.Ports.HTTP, true)
	https, secure := r.client("HTTPS", "https", c.Ports.HTTPS, true)
	dnsTLS, _ := r.client("DNS over TLS", "dns", c.Ports.DNSTLS, false)
	for i := range dnsTLS {
		dnsTLS[i].path = "ports.dns_tls"
	}
	c.DNSAddrs, c.DNSTLSAddrs = places(dns), places(dnsTLS)
	c.HTTPAddrs = append(places(http), sockets...)
	c.HTTPSAddrs = append(places(https), secure...)
	if len(sockets)+len(secure) > 0 {
		r.owners()
	}

	etcd, _ := r.client("etcd", "etcd", r.number("ports.etcd"), false)
	zooKeeper, _ := r.client("ZooKeeper", "zookeeper", r.number("ports.zookeeper"), false)
	xds, _ := r.client("xDS", "xds", r.number("ports.xds"), false)
	c.Etcd.Addrs, c.ZooKeeper.Addrs, c.XDS.Addrs = places(etcd), places(zooKeeper), places(xds)

	all := slices.Concat(dns, dnsTLS, http, https, etcd, zooKeeper, xds)
	for _, l := range []struct {
		what, path string
		ip         netip.Addr
		port       int
	}{
		{"server RPC", "ports.server", c.BindAddr, c.Ports.Server},
		{"LAN gossip", "ports.serf_lan", c.SerfLANAddr, c.Ports.SerfLAN},
		{"WAN gossip", "ports.serf_wan", c.WAN.BindAddr, c.Ports.SerfWAN},
	} {
		if l.ip.IsValid() && l.port > 0 {
			all = append(all, listener{l.what, l.path, netip.AddrPortFrom(l.ip, uint16(l.port))})
		}
	}
	r.clashes(all)
}

// owners checks that the user and group configured as the owners of Unix sockets exist.
func (r *resolver) owners() {
	if name := r.out.UnixSocketUser; name != "" && !r.host.hasUser(name) {
		r.fail("unix_sockets.user", " = %q: there is no such user on this machine", shorten(name))
	}
	if name := r.out.UnixSocketGroup; name != "" && !r.host.hasGroup(name) {
		r.fail("unix_sockets.group", " = %q: there is no such group on this machine", shorten(name))
	}
}

// client returns the listen addresses of a client protocol. what is the protocol's name in
// messages, and name is its key in the addresses and ports blocks. Unix sockets are accepted only
// if unix is true.
func (r *resolver) client(what, name string, port int, unix bool) (at []listener, sockets []string) {
	path := "addresses." + name
	words := r.out.ClientAddrs
	if r.text(path) != "" {
		words = r.expanded(path)
	}
	if port <= 0 {
		return nil, nil
	}
	for _, word := range words {
		if socket, ok := strings.CutPrefix(word, unixScheme); ok && unix {
			if !filepath.IsAbs(socket) {
				r.fail(path, " must be an absolute socket path such as \"unix:///run/muster.sock\", but is %q", shorten(word))
			}
			if len(socket) > MaxSocketPath {
				r.fail(path, ": the socket path has %d bytes, exceeding the %d-byte limit: %q", len(socket), MaxSocketPath, shorten(socket))
			}
			sockets = append(sockets, word)
			continue
		}
		l := listener{what, "ports." + name, netip.AddrPortFrom(r.ip(path, word), uint16(port))}
		if l.at.IsValid() && !slices.Contains(at, l) {
			at = append(at, l)
		}
	}
	wildcard := slices.IndexFunc(at, func(l listener) bool { return l.at.Addr().IsUnspecified() })
	if wildcard < 0 || len(at) == 1 || r.socketUnit {
		return at, sockets
	}
	if r.text(path) == "" {
		path = "client_addr"
	}
	r.refuseWildcardList(path, at[wildcard].at.Addr())
	return at[wildcard : wildcard+1], sockets // the other addresses would cause further errors
}

// refuseWildcardList reports, once for each key, a list that has a wildcard and other addresses.
// Dropping the other addresses would be unsafe: "0.0.0.0 ::1" would be open on every IPv6 address.
func (r *resolver) refuseWildcardList(path string, wildcard netip.Addr) {
	if slices.Contains(r.wildcardLists, path) {
		return
	}
	r.wildcardLists = append(r.wildcardLists, path)
	r.fail(path, " cannot combine %s with other addresses, because %s already listens on all IPv4 and IPv6 addresses: "+
		"use it alone, or list only specific addresses", wildcard, wildcard)
}

func places(all []listener) []string {
	var text []string
	for _, l := range all {
		text = append(text, net.JoinHostPort(l.at.Addr().String(), strconv.Itoa(int(l.at.Port()))))
	}
	return text
}

func (r *resolver) clashes(all []listener) {
	for i, b := range all {
		for _, a := range all[:i] {
			if a.at.Port() != b.at.Port() || !overlap(a.at.Addr(), b.at.Addr()) {
				continue
			}
			// Report the error at a key that the user set, rather than at a default.
			blamed, other := b, a
			if !r.isUserSet(b.path) && r.isUserSet(a.path) {
				blamed, other = a, b
			}
			r.fail(blamed.path, ": %s at %s conflicts with %s at %s", blamed.what, blamed.at, other.what, other.at)
		}
	}
}

// overlap reports whether listeners on a and b would conflict if they used the same port. They
// conflict if the addresses are equal, or if one is a wildcard that covers the other. The IPv6
// wildcard also covers IPv4 addresses.
func overlap(a, b netip.Addr) bool {
	all := func(x, y netip.Addr) bool { return x.IsUnspecified() && (x.Is6() || y.Is4()) }
	return a == b || all(a, b) || all(b, a)
}

// adaptHTTPConnLimit adjusts the default limit of HTTP connections per client address.
//
// A server with shared_node set gets no limit, because its clients usually share the address of a
// proxy. On other agents, the default is lowered to half of the limit of open files, but not below
// minDefaultHTTPConns. That leaves file descriptors for checks, Raft and the other ports.
func (r *resolver) adaptHTTPConnLimit() {
	const path = "limits.http_max_conns_per_client"
	if r.isUserSet(path) {
		return
	}
	limit := r.in[path]
	if r.out.SharedNode != "" {
		limit.value = 0
	} else if files, ok := r.host.openFiles(); ok {
		limit.value = int(min(uint64(r.number(path)), max(files/2, minDefaultHTTPConns)))
	}
	r.in[path] = limit
}
