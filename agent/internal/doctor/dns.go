package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// DNSServer is an agent's DNS server.
type DNSServer interface {
	TestPort(context.Context) error
	TestRecursors(context.Context) map[string]string
}

func (p *Prober) probeRecursors(ctx context.Context) (faults []Fault) {
	if p.DNS != nil {
		for address, err := range p.DNS.TestRecursors(ctx) {
			faults = append(faults, faultf("recursor", "%s: %s", address, err)...)
		}
	}
	return faults
}

// withDNSAdvice adapts the remedy of a fault that a recursor has caused.
func (f *findings) withDNSAdvice(kind faultKind, node string, fault Fault) faultKind {
	switch fault.Kind {
	case "recursor":
		address, _, _ := strings.Cut(fault.Detail, ": ")
		if at, err := netip.ParseAddrPort(address); err == nil && f.mayRead(acl.Agent, node) {
			kind.command = fmt.Sprintf("dig @%s -p %d example.com", shellWord(at.Addr().String()), at.Port())
		}
	case "dns-failed":
		_, reason, _ := strings.Cut(fault.Detail, "error=")
		if slices.ContainsFunc([]string{"recursor", "no answer from", "answer over TCP", " answered ", " udp "}, func(sign string) bool { return strings.Contains(reason, sign) }) {
			kind.fix = faultKinds["recursor"].fix
		}
	}
	return kind
}

func (p *Prober) probeDNSPort(ctx context.Context) []Fault {
	if p.DNS == nil {
		return nil
	}
	return faultOf("dns-port", p.DNS.TestPort(ctx))
}
