package agentcmd

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/muster-sd/muster/agent/config"
)

// exposureWarnings returns warnings about unprotected listeners that other hosts can reach.
func exposureWarnings(c *config.Config) []string {
	var out []string
	if open := beyondLoopback(c.HTTPAddrs); open != "" && !c.ACL.Enabled {
		out = append(out, fmt.Sprintf(`any client that can reach %s can read and change all data: set acl.enabled = true, or client_addr = "127.0.0.1" to allow only local clients`, open))
	} else if open != "" {
		out = append(out, fmt.Sprintf(`tokens and data are sent to %s in plain text: set ports.https and a certificate in tls.https, and client_addr = "127.0.0.1" or ports.http = -1`, open))
	}
	for _, p := range enabledProtocols(c) {
		switch open, name := beyondLoopback(p.Addrs), strings.ToLower(p.title); {
		case open == "" || p.mutualTLS || p.TLS && !c.Server:
		case !c.ACL.Enabled:
			out = append(out, fmt.Sprintf(`any client that can reach %s can use the %s store: set acl.enabled = true, or require client certificates in tls.%s`, open, p.title, name))
		case !p.TLS:
			out = append(out, fmt.Sprintf(`tokens and data are sent to %s in plain text: set tls.%s.enabled = true`, open, name))
		}
	}
	if open := beyondLoopback(c.XDS.Addrs); open != "" && c.ACL.Enabled && !c.XDS.TLS {
		out = append(out, fmt.Sprintf(`tokens and data are sent to %s in plain text: set tls.xds.enabled = true`, open))
	}
	server := beyondLoopback([]string{netip.AddrPortFrom(c.BindAddr, uint16(max(c.Ports.Server, 0))).String()})
	if c.Server && server != "" && !c.TLS.Internal.VerifyIncoming {
		out = append(out, fmt.Sprintf(`any client that can reach %s can impersonate an agent: set tls.internal_rpc.verify_incoming = true, with certificates from "muster tls bootstrap"`, server))
	}
	if c.AutoEncrypt.AllowTLS && server != "" && (!c.ACL.Enabled || c.ACL.Open) {
		out = append(out, fmt.Sprintf(`any client that can reach %s can obtain a client agent's certificate (auto_encrypt.allow_tls): enable ACLs with default_policy = "deny"`, server))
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
