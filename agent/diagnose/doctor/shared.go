package doctor

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/text/shell"
)

// checkSharedNodes reports the problems of shared nodes, which are catalog nodes whose instances
// several servers manage together. It finds shared nodes without a live member, agents that use a
// shared node's name, and faulty instances.
func (f *findings) checkSharedNodes(v *state.View, members []gossip.Member, now time.Time) {
	for _, n := range v.Shared.Nodes(nil) {
		if !f.sees(acl.Node, n.Name) {
			continue
		}
		if len(n.Members) == 0 && n.Instances > 0 {
			f.add(apitype.Finding{Kind: kindSharedDown.code, Node: n.Name,
				Summary: fmt.Sprintf("All members of the shared node %s are down, so the checks and timers of its instances are paused.", n.Name),
				Fix:     fmt.Sprintf("Start a server that has shared_node = %q, or set that on a running one.", n.Name), Command: "muster members"})
		}
		f.checkSharedInstances(v, n.Name, now)
	}
	for _, m := range members {
		if m.Status == gossip.Alive && v.Shared.Has(m.Name) && f.sees(acl.Node, m.Name) {
			f.addOn(m.Addr.String(), apitype.Finding{Kind: kindSharedName.code, Node: m.Name,
				Summary: fmt.Sprintf("The agent at %s has the name of the shared node %s, so it cannot register anything.", m.Addr, m.Name),
				Fix:     "Give it another node_name, and restart it. " + oneAtATime, Command: restartCommand})
		}
	}
}

// checkSharedInstances warns about the instances on a shared node that have no checks, or that have
// recently replaced a passing instance with the same ID. It adds one finding for each service and
// problem.
func (f *findings) checkSharedInstances(v *state.View, node string, now time.Time) {
	detail, _ := v.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	unchecked, replaced := map[string][]string{}, map[string][]string{}
	for _, s := range detail.Services {
		if v.Health.CountChecks(node, s.ID) == 0 {
			unchecked[s.Name] = append(unchecked[s.Name], s.ID)
		}
		if r := v.Shared.Replacement(node, s.ID); r != nil && now.Sub(time.UnixMilli(r.At)) < replacementAge {
			replaced[s.Name] = append(replaced[s.Name], s.ID)
		}
	}
	warn := func(ids map[string][]string, kind, problem, fix string) {
		for service := range ids {
			if f.sees(acl.Service, service) {
				f.add(apitype.Finding{Kind: kind, Node: node, Service: service, Fix: fix, Command: "muster why " + shell.Operand(service),
					Summary: fmt.Sprintf("Instances of %s on the shared node %s %s: %s.", service, node, problem, shorten(nameList(ids[service])))})
			}
		}
	}
	warn(unchecked, kindSharedUnchecked.code, "have no checks, and so never fail", "Register them with a TTL or HTTP check, and with DeregisterCriticalServiceAfter.")
	warn(replaced, kindSharedID.code, "have replaced passing instances that had the same ID", "Give each process its own ID, such as the name of its pod.")
}

// checkSharedReport turns the shared-node problems in a server's report into findings.
func (f *findings) checkSharedReport(r Report) {
	warn := func(kind, service, fix, command, format string, args ...any) {
		f.add(apitype.Finding{Kind: kind, Node: r.Node, Service: service, Summary: fmt.Sprintf(format, args...), Fix: fix, Command: command})
	}
	p := r.Shared
	if p.Join != "" {
		f.add(apitype.Finding{Kind: kindSharedMember.code, Node: r.Node,
			Summary: fmt.Sprintf("Server %s cannot be a member of the shared node %s: %s.", r.Node, p.Node, p.Join),
			Fix:     "Remove that cause. The server then joins by itself.", Command: "muster catalog nodes"})
	}
	if p.HiddenFromDNS {
		warn(kindSharedHidden.code, "", "Allow the DNS tokens of all agents to read that node.", "muster acl token update -accessor-id=ID -append-templated-policy=builtin/dns",
			"The DNS token of %s lacks node:read on the shared node %s.", r.Node, p.Node)
	}
	var foreign []string
	for _, own := range p.Own {
		switch {
		case !f.sees(acl.Service, own.Service):
		case p.Node == "":
			foreign = append(foreign, own.ID)
		default:
			warn(kindNotShared.code, own.Service, "Remove that cause, or send PUT /v1/agent/service/deregister/ID?local to that server. Without ?local, a shared instance with that ID is removed.", "muster why "+shell.Operand(own.Service),
				"Instance %q stays on %s instead of moving to the shared node %s: %s.", own.ID, r.Node, p.Node, own.Reason)
		}
	}
	if len(foreign) > 0 {
		warn(kindNotShared.code, "", `Set shared_node = "apps" on all servers, and reload them.`, "sudo systemctl reload muster",
			"Server %s holds instances of other hosts, which leave DNS when it fails: %s.", r.Node, nameList(foreign))
	}
	if r.SharedOwnCount > len(p.Own) && p.Node != "" {
		f.skip(checkShared, "Only the first %d of %d registrations that stay on %s are listed.", len(p.Own), r.SharedOwnCount, r.Node)
	}
}
