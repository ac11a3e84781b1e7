package migratecmd

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
)

const dnsTokenFix = `create a token in Consul with the templated policy builtin/dns, and pass it to "muster acl set-agent-token dns" on each Muster server`

// checkDNS reports the services that Muster stores but does not resolve in DNS. That can happen
// although the data is equal, because agent tokens and the DNS domain are configuration, which is
// not migrated.
//
// A DNS token that can read no instance is reported as a conflict. A token that hides only some
// instances may be intended, and causes a warning.
//
// The command cannot compare the DNS tokens of the two clusters, because Consul's HTTP API does not
// show what Consul's DNS token can read. The check costs one request per service, and runs once.
func (p *pass) checkDNS(ctx context.Context) error {
	var ours, theirs agentSelf
	if _, err := p.muster.get(ctx, "agent/self", &ours); err != nil || len(ours.DebugConfig.DNSAddrs) == 0 {
		return err
	}
	_, _ = p.consul.get(ctx, "agent/self", &theirs) // if this fails, the domains are not compared
	if domain := theirs.DebugConfig.DNSDomain; domain != "" && !ours.servesDomain(domain) {
		p.warn("Consul serves the DNS domain %q, but Muster serves %q; set domain or alt_domain in Muster.", domain, ours.DebugConfig.DNSDomain)
	}
	if !p.target.acls {
		return nil
	}
	hidden, readable, err := p.muster.hiddenFromDNS(ctx, p.target.hosts.resolvableServices(), ours.DebugConfig.DNSDomain)
	switch agent := ours.Config.NodeName; {
	case err != nil || len(hidden) == 0:
	case readable:
		p.warn("the DNS token of the Muster agent %s cannot read some instances of these services:%s", printable(agent), formatSubjects(hidden))
	default:
		p.report(conflict, "dns-token", agent, "it is missing or cannot read any service, so DNS resolves none; "+dnsTokenFix)
	}
	return err
}

func (s *agentSelf) servesDomain(domain string) bool {
	return slices.ContainsFunc([]string{s.DebugConfig.DNSDomain, s.DebugConfig.DNSAltDomain}, func(own string) bool {
		return strings.EqualFold(strings.TrimSuffix(own, "."), strings.TrimSuffix(domain, "."))
	})
}

// resolvableServices returns the names of the services that are valid in DNS. It includes the
// servers' built-in service only if there is no other service, because even a token limited to the
// servers' nodes can read that service.
func (all hosts) resolvableServices() []string {
	names := map[string]bool{}
	for _, h := range all {
		for _, s := range h.services {
			if s.Name != catalog.ServerService && isPlainLabel(s.Name) {
				names[s.Name] = true
			}
		}
	}
	if len(names) == 0 {
		return []string{catalog.ServerService}
	}
	return slices.Sorted(maps.Keys(names))
}

// isPlainLabel reports whether name is a DNS label without escapes.
func isPlainLabel(name string) bool {
	return catalog.NotInDNS(name) == "" && !strings.ContainsAny(name, `.\`)
}

// hiddenFromDNS returns the services with an instance that the agent's DNS token cannot read, and
// whether it can read any instance.
func (c *client) hiddenFromDNS(ctx context.Context, services []string, domain string) (hidden []line, readable bool, err error) {
	answers := make([]struct{ Instances []struct{ Denied bool } }, len(services))
	err = inParallel(ctx, len(services), func(ctx context.Context, i int) error {
		_, err := c.get(ctx, "agent/why/dns/"+url.PathEscape(fmt.Sprintf("%s.service.%s", services[i], domain)), &answers[i])
		return err
	})
	for i, answer := range answers {
		denied := false
		for _, in := range answer.Instances {
			denied, readable = denied || in.Denied, readable || !in.Denied
		}
		if denied {
			hidden = append(hidden, line{kind: "service", name: services[i]})
		}
	}
	return hidden, readable, err
}
