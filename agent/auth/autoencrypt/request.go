// Package autoencrypt issues TLS certificates to client agents. An [Issuer] on each server signs
// them with a CA from the replicated state, and a [Client] obtains, stores and renews one.
package autoencrypt

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Names are the parts of a certificate that a client agent chooses.
type Names struct {
	Node string
	DNS  []string
	IPs  []netip.Addr
}

// request is a client agent's request for a certificate. Each connection carries one request and
// one response, both as JSON.
type request struct {
	Names
	Token     string
	PublicKey []byte // PKIX
}

type response struct {
	Certificate []byte `json:",omitempty"` // DER
	Error       string `json:",omitempty"`
}

func receive[M request | response](r io.Reader) (message M, err error) {
	limited := &io.LimitedReader{R: r, N: maxMessage}
	if err = json.NewDecoder(limited).Decode(&message); err != nil && limited.N == 0 {
		err = fmt.Errorf("the message exceeds the limit of %d bytes", maxMessage)
	}
	return message, err
}

// check returns an error if a name is malformed, or if it could match server.DATACENTER.DOMAIN, the
// name that identifies servers. The second rule protects TLS clients other than Muster, which could
// take a client agent with such a name for a server.
func (n *Names) check(domain string) error {
	if n.Node == "" || len(n.Node) > maxName {
		return fmt.Errorf("the node name has %d bytes; it must have 1 to %d", len(n.Node), maxName)
	}
	if count := len(n.DNS) + len(n.IPs); count > maxNames {
		return fmt.Errorf("auto_encrypt.dns_san and ip_san have %d names; the limit is %d", count, maxNames)
	}
	if slices.Contains(n.IPs, netip.Addr{}) {
		return errors.New("auto_encrypt.ip_san contains an empty address")
	}
	domain = canonical(domain)
	for _, given := range n.DNS {
		name := canonical(given)
		first, rest, _ := strings.Cut(name, ".")
		if (first == "server" || first == "*") && strings.HasSuffix("."+rest, "."+domain) {
			return fmt.Errorf("auto_encrypt.dns_san must not contain %.253q: names that match server.*.%s are reserved for servers", given, domain)
		}
		if !isDNSName(name) {
			return fmt.Errorf("auto_encrypt.dns_san must contain ASCII DNS names of at most %d bytes, with * only as the first label, but has %.253q", maxName, given)
		}
	}
	return nil
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func isDNSName(name string) bool {
	for label := range strings.SplitSeq(strings.TrimPrefix(name, "*."), ".") {
		if label == "" || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return len(name) <= maxName
}

// dnsNames returns all DNS names of the certificate.
func (n *Names) dnsNames() []string {
	names := []string{"localhost"}
	for _, name := range n.DNS {
		if name = canonical(name); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// ipAddresses returns all IP addresses of the certificate.
func (n *Names) ipAddresses() []net.IP {
	ips := []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	for _, addr := range n.IPs {
		if ip := net.IP(addr.AsSlice()); !slices.ContainsFunc(ips, ip.Equal) {
			ips = append(ips, ip)
		}
	}
	return ips
}

// spiffePath returns the path of the certificate's SPIFFE ID.
func (n *Names) spiffePath(datacenter string) string {
	return "/agent/client/dc/" + datacenter + "/id/" + n.Node
}
