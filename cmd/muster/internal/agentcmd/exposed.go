package agentcmd

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/muster-sd/muster/agent/config"
)

// exposed says what other machines may do to an agent because nothing keeps them from it,
// and which settings would.
func exposed(c *config.Config) []string {
	var out []string
	if open := beyondLoopback(c.HTTPAddrs); open != "" && !c.ACL.Enabled {
		out = append(out, fmt.Sprintf(`whoever reaches %s may read and change everything: set acl.enabled = true, or client_addr = "127.0.0.1" to serve this machine alone`, open))
	} else if open != "" {
		out = append(out, fmt.Sprintf(`tokens and data pass %s in plain text: set ports.https and a certificate in tls.https, and client_addr = "127.0.0.1" or ports.http = -1`, open))
	}
	server := beyondLoopback([]string{netip.AddrPortFrom(c.BindAddr, uint16(max(c.Ports.Server, 0))).String()})
	if c.Server && server != "" && !c.TLS.Internal.VerifyIncoming {
		out = append(out, fmt.Sprintf(`whoever reaches %s may speak as an agent: set tls.internal_rpc.verify_incoming = true, with certificates as "muster tls bootstrap" makes them`, server))
	}
	return out
}

// beyondLoopback lists the addresses that other machines may reach.
func beyondLoopback(addresses []string) string {
	var out []string
	for _, address := range addresses {
		if at, err := netip.ParseAddrPort(address); err == nil && !at.Addr().Unmap().IsLoopback() {
			out = append(out, address)
		}
	}
	return strings.Join(out, " or ")
}
