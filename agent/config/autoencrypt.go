package config

import (
	"net/netip"

	"github.com/muster-sd/muster/internal/incident"
)

// AutoEncrypt configures the certificates that servers issue to client agents. The field
// Config.TLS.AutoEncrypt says whether this agent requests such a certificate.
type AutoEncrypt struct {
	// AllowTLS makes a server issue certificates.
	AllowTLS bool
	// DNSNames and IPAddresses are the additional names that a client agent requests.
	DNSNames    []string
	IPAddresses []netip.Addr
}

// autoEncrypt resolves auto_encrypt. The TLS sections must be resolved already.
func (r *resolver) autoEncrypt() {
	const allow, request = "auto_encrypt.allow_tls", "auto_encrypt.tls"
	c, internal := r.out, &r.out.TLS.Internal
	switch {
	case !r.boolean(allow):
	case !c.Server:
		r.noteAs(incident.ConfigIgnored, allow, " has no effect: it applies only to servers")
	case internal.CertFile == "":
		r.noteAs(incident.ConfigIgnored, allow, " has no effect: the server has no certificate (cert_file)")
	default:
		c.AutoEncrypt.AllowTLS = true
	}
	switch {
	case !r.boolean(request):
		return
	case c.Server:
		r.fail(request, " = true applies only to client agents: a server needs cert_file and auto_encrypt.allow_tls")
	case internal.CAFile == "" && internal.CAPath == "":
		r.fail(request, " = true needs ca_file or ca_path to verify the servers")
	default:
		c.TLS.AutoEncrypt, internal.VerifyOutgoing = true, true
	}
	c.AutoEncrypt.DNSNames = r.list("auto_encrypt.dns_san")
	for i, text := range r.list("auto_encrypt.ip_san") {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			r.failElement("auto_encrypt.ip_san", i, " must be IP addresses, but one is %q", shorten(text))
		}
		c.AutoEncrypt.IPAddresses = append(c.AutoEncrypt.IPAddresses, ip)
	}
}
