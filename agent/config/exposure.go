package config

import (
	"fmt"
	"net/netip"
	"strings"
)

// Exposure describes an unprotected listener that other hosts can reach. Problem and Fix are
// sentence fragments that the caller can combine into a message.
type Exposure struct {
	Problem, Fix string
	// Kind is the stable name of the problem.
	Kind string `json:",omitempty"`
}

// Exposures returns the unprotected listeners that other hosts can reach. Gossip is not checked,
// because its encryption keys may be in the data directory rather than in the configuration.
// Exposures assumes that no gossip key protects the server port.
func (c *Config) Exposures() []Exposure { return c.ExposuresGiven(false) }

// ExposuresGiven is like [Config.Exposures]. demandsKey is set if the server port admits only callers
// that prove the gossip key.
func (c *Config) ExposuresGiven(demandsKey bool) []Exposure {
	var out []Exposure
	add := func(kind, problem, addresses, fix string) {
		out = append(out, Exposure{Problem: fmt.Sprintf(problem, addresses), Fix: fix, Kind: kind})
	}
	const plainText, allData = "tokens and data are sent to %s in plain text", "any client that can reach %s can read and change all data"
	if open := beyondLoopback(c.HTTPAddrs); open != "" && !c.ACL.Enabled {
		add("http-open", allData, open, `set acl.enabled = true, or client_addr = "127.0.0.1" to allow only local clients`)
	} else if open != "" {
		add("http-plaintext", plainText, open, `set ports.https and a certificate in tls.https, and client_addr = "127.0.0.1" or ports.http = -1`)
	}
	if open := beyondLoopback(c.HTTPSAddrs); open != "" && !c.TLS.HTTPS.VerifyIncoming && (!c.ACL.Enabled || c.ACL.Open) {
		add("https-open", allData, open, `enable ACLs with default_policy = "deny", or set tls.https.verify_incoming = true`)
	}
	for _, p := range []struct {
		*Protocol
		title     string
		mutualTLS bool
	}{{&c.Etcd.Protocol, "etcd", c.TLS.Etcd.VerifyIncoming}, {&c.ZooKeeper.Protocol, "ZooKeeper", c.TLS.ZooKeeper.VerifyIncoming}} {
		switch open, name := beyondLoopback(p.Addrs), strings.ToLower(p.title); {
		case open == "" || p.mutualTLS || (p.TLS && !c.Server):
		case !c.ACL.Enabled:
			add(name+"-open", "any client that can reach %s can use the "+p.title+" store", open, "set acl.enabled = true, or require client certificates in tls."+name)
		case !p.TLS:
			add(name+"-plaintext", plainText, open, "set tls."+name+".enabled = true")
		}
	}
	if open := beyondLoopback(c.XDS.Addrs); open != "" && c.ACL.Enabled && !c.XDS.TLS {
		add("xds-plaintext", plainText, open, "set tls.xds.enabled = true")
	}
	server := beyondLoopback([]string{netip.AddrPortFrom(c.BindAddr, uint16(max(c.Ports.Server, 0))).String()})
	if demandsKey {
		return out
	}
	if c.Server && server != "" && !c.TLS.Internal.VerifyIncoming {
		add("server-port-open", "any client that can reach %s can impersonate an agent", server, `set encrypt to a key from "muster keygen", or set both verify_incoming and verify_outgoing in tls.internal_rpc`)
	}
	if c.AutoEncrypt.AllowTLS && server != "" && (!c.ACL.Enabled || c.ACL.Open) {
		add("auto-encrypt-open", "any client that can reach %s can obtain a client agent's certificate (auto_encrypt.allow_tls)", server, `enable ACLs with default_policy = "deny"`)
	}
	return out
}

// beyondLoopback lists the addresses that are not loopback addresses.
func beyondLoopback(addresses []string) string {
	var out []string
	for _, address := range addresses {
		if at, err := netip.ParseAddrPort(address); err == nil && !at.Addr().Unmap().IsLoopback() {
			out = append(out, address)
		}
	}
	return strings.Join(out, " or ")
}
