package doctor

import "context"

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

func (p *Prober) probeDNSPort(ctx context.Context) []Fault {
	if p.DNS == nil {
		return nil
	}
	return faultOf("dns-port", p.DNS.TestPort(ctx))
}
