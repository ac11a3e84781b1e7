package doctor

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/shell"
)

// DNSServer is the part of an agent's DNS server that tests its own port and its recursors.
type DNSServer interface {
	TestPort(context.Context) error
	TestRecursors(context.Context) map[string]string
}

// Explainer explains the answers of an agent's DNS server.
type Explainer interface {
	WhyDNS(ctx context.Context, o mvcc.ReadOptions, name, kind string) (*apitype.DNSReasons, mvcc.Meta, error)
}

func (p *Prober) probeRecursors(ctx context.Context) (faults []Fault) {
	if p.DNS != nil {
		for address, err := range p.DNS.TestRecursors(ctx) {
			// If the address does not parse, the suggested dig command has a placeholder instead.
			at, _ := netip.ParseAddrPort(address)
			faults = append(faults, Fault{Kind: kindRecursor.code, Detail: address + ": " + err, Recursor: at})
		}
	}
	return faults
}

// remedyFor returns the remedy and the command for a fault on a node. They are those of the fault's
// kind, except that faults of recursors and of labelled containers get more specific advice.
func (f *findings) remedyFor(node string, fault Fault) (fix, command string) {
	fix, command = kinds[fault.Kind].fix, kinds[fault.Kind].command
	if at := fault.Recursor; at.IsValid() && f.mayRead(acl.Agent, node) {
		command = fmt.Sprintf("dig @%s -p %d example.com", shell.Quote(at.Addr().String()), at.Port())
	}
	if fault.Labelled {
		fix = labelFix(kinds[fault.Kind])
	}
	if fault.Forwarded {
		fix = kindRecursor.fix
	}
	return fix, command
}

// explainQueries asks this agent's DNS server why each failed DNS query in faults failed, and
// updates the faults in place with the explanation. It uses the same code as "muster dns".
func (p *Prober) explainQueries(ctx context.Context, faults []Fault) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	o := mvcc.ReadOptions{Mode: mvcc.Stale}
	if p.Tokens != nil {
		o.Token = p.Tokens.DNS()
	}
	for i, fault := range faults {
		if fault.query == "" || p.Explainer == nil {
			continue
		}
		switch why, _, err := p.Explainer.WhyDNS(ctx, o, fault.query, ""); {
		case err != nil, ctx.Err() != nil: // report the fault without an explanation
		case fault.Kind == kindDNSFailed.code:
			faults[i].Forwarded = why.Code == ""
		case why.Code == "NOERROR": // also without answers, since the client may have asked for another type
			faults[i].resolved = true
		case len(why.Instances) > 0:
			faults[i].Detail += fmt.Sprintf(": %s (%s: %s)", why.Text, why.Instances[0].ServiceID, why.Instances[0].Reason)
		default:
			faults[i].Detail += ": " + why.Text
		}
	}
}

func (p *Prober) probeDNSPort(ctx context.Context) []Fault {
	if p.DNS == nil {
		return nil
	}
	return faultOf(kindDNSPort, p.DNS.TestPort(ctx))
}
