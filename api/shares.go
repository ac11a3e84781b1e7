package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/health"
)

// serviceShares says where the calls of this agent's DNS and xDS clients go.
type serviceShares struct {
	Service string
	// Zone and OnlyPassing are the agent's settings.
	Zone        string
	OnlyPassing bool
	Instances   []instanceShare
	// Notes name the settings of the agent that affect the shares, and Warnings why some clients cannot follow them.
	Notes, Warnings []string
}

type instanceShare struct {
	Node, ServiceID string
	// Weight is relative to the instances with the same reason. Share is from 0 to 1.
	Weight int
	Share  float64
	Reason health.Reason
}

// readShares returns the result of [health.Distribute] for this agent's callers.
func readShares(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	entries, meta, err := read[[]health.Entry](c, o, &health.ServiceQuery{Service: c.rest, Tags: c.query["tag"]})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	caller := health.Caller{Zone: c.zone(), OnlyPassing: c.h.OnlyPassing != nil && c.h.OnlyPassing()}
	d := health.Distribute(entries, caller)
	out := &serviceShares{
		Service: c.rest, Zone: caller.Zone, OnlyPassing: caller.OnlyPassing, Instances: make([]instanceShare, len(entries)),
		Notes: []string{}, Warnings: c.shareWarnings(d.First()),
	}
	shares := d.ByEntry()
	for i := range entries {
		s := shares[&entries[i]]
		out.Instances[i] = instanceShare{s.Entry.Node.Name, s.Entry.Service.ID, s.Weight, s.Fraction, s.Reason}
	}
	if text := d.ZoneText(caller.Zone); text != "" {
		out.Notes = append(out.Notes, text+".")
	}
	if slices.ContainsFunc(d.Excluded, func(s health.Share) bool { return s.Reason == health.Unhealthy && s.Entry.Worst() != health.Critical }) {
		out.Notes = append(out.Notes, "This agent omits instances with warnings, because dns_config.only_passing is set.")
	}
	if meta.Filtered {
		out.Warnings = append(out.Warnings, "ACLs hide some instances, so the shares are those of callers with the same token.")
	}
	return out, nil
}

// shareWarnings names the addresses for which some clients cannot follow the shares of a tier.
func (c *call) shareWarnings(tier []health.Share) []string {
	var byName, lacks4, lacks6, omitted []*health.Entry
	for _, s := range tier {
		switch v4, v6 := families(s.Entry); {
		case !v4 && !v6:
			byName = append(byName, s.Entry)
		case !v4:
			lacks4 = append(lacks4, s.Entry)
		case !v6:
			lacks6 = append(lacks6, s.Entry)
		}
		if c.h.XDSOmits != nil && c.h.XDSOmits(s.Entry) != "" {
			omitted = append(omitted, s.Entry)
		}
	}
	warnings := []string{}
	warn := func(affected []*health.Entry, of int, format string) {
		if len(affected) > 0 && len(affected) < of {
			subject := fmt.Sprintf("%q", affected[0].Service.ID)
			if len(affected) > 1 {
				subject += fmt.Sprintf(" and %d more", len(affected)-1)
			}
			warnings = append(warnings, fmt.Sprintf(format, subject))
		}
	}
	warn(byName, len(tier), "Address records reach %s only while the agent can resolve the host name through its recursors. Otherwise the other instances get that share.")
	warn(lacks4, len(tier)-len(byName), "Clients that use A records never reach %s, for lack of an IPv4 address.")
	warn(lacks6, len(tier)-len(byName), "Clients that use AAAA records never reach %s, for lack of an IPv6 address.")
	warn(omitted, len(tier)+1, "xDS clients never reach %s, for lack of an IP address or a port.")
	return warnings
}

// families reports whether an instance has an IPv4 and an IPv6 address.
func families(e *health.Entry) (v4, v6 bool) {
	for _, text := range e.Addresses() {
		if ip, err := netip.ParseAddr(text); err == nil {
			v4, v6 = cmp.Or(v4, ip.Unmap().Is4()), cmp.Or(v6, ip.Unmap().Is6())
		}
	}
	return v4, v6
}
