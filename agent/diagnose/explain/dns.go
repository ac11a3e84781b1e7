package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/dnsserver"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// WhyDNS explains this agent's response to a DNS query.
func (e *Explainer) WhyDNS(ctx context.Context, o mvcc.ReadOptions, name, kind string) (*apitype.DNSReasons, mvcc.Meta, error) {
	server := e.DNS
	if server == nil {
		return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Invalid, Text: "this agent does not serve DNS: ports.dns is -1, or no DNS address is configured"}
	}
	seen := &intersectedLookup{Explainer: e, token: o.Token, answers: map[string]any{}}
	x, err := server.Explain(ctx, seen.through, name, kind)
	if err != nil {
		return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	if strings.Contains(x.Service, ".") {
		seen.restart(ctx, x.Service)
	}
	out := &apitype.DNSReasons{Agent: e.Node, Name: x.Name, Type: x.Type, Code: x.Code, Text: x.Text, TTLFrom: x.TTL, Service: x.Service,
		Answers: []apitype.DNSRecord{}, Replies: []apitype.DNSReply{}, Instances: []*apitype.DNSInstance{}}
	for _, r := range x.Answers {
		out.Answers = append(out.Answers, apitype.DNSRecord(r))
	}
	for _, r := range x.Replies {
		out.Replies = append(out.Replies, apitype.DNSReply(r))
	}
	if x.Code == "REFUSED" || x.Code == "" { // the name is outside the agent's DNS domains
		out.Suggestion = completeName(x.Name, server.Domain())
	}
	if seen.unknown != "" {
		out.Service, out.Text = "", fmt.Sprintf("unknown datacenter %q; the local datacenter is %q", seen.unknown, e.Datacenter)
	}
	if seen.dnsErr != nil && seen.first == nil {
		out.Text = "no server can evaluate the query, and the agent has no usable cached answer: " + seen.dnsErr.Error()
	}
	if seen.callerErr == nil && out.Text == "" {
		err = e.dnsInstances(ctx, out, x, seen, o)
	}
	if err = cmp.Or(seen.callerErr, err); err != nil {
		return nil, seen.meta, err
	}
	if out.Text == "" {
		out.Text = narrowedText(x)
	}
	if out.Text == "" && len(out.Answers) == 0 {
		out.Text = emptyReply(out)
	}
	if out.Text == "" && x.LacksRecursor() {
		out.Text = "the answer is only an alias, because the agent has no recursors that could resolve it; set recursors, or register an IP address"
	}
	out.Stale, out.Hidden, out.Held = seen.staleness(len(out.Answers) > 0), seen.hidden(ctx, x.Service), seen.held()
	seen.meta.HeldInstances = len(out.Held)
	return out, seen.meta, nil
}

// completeName suggests the full DNS name for an incomplete one. For "web." and "web.service.", it
// returns "web.service." followed by the domain. It returns "" if the name has no such form.
func completeName(name, domain string) string {
	switch labels := strings.Split(strings.TrimSuffix(name, "."), "."); {
	case labels[0] == "":
	case len(labels) == 1:
		return name + "service." + domain
	case slices.Contains([]string{"service", "weighted", "node", "query"}, labels[len(labels)-1]):
		return name + domain
	}
	return ""
}

// narrowedText explains an empty DNS reply for a service that has available instances, if none of
// the instances that get traffic has the queried port or address family. It returns "" for any
// other reply.
func narrowedText(x *dnsserver.Explanation) string {
	const standbys = ", and standbys get no traffic while an active instance is available"
	switch {
	case x.LacksPort() && x.WithholdsStandbys():
		return fmt.Sprintf("no active instance has a port named %q", x.Port) + standbys
	case x.LacksPort():
		return fmt.Sprintf("no available instance has a port named %q", x.Port)
	case x.WithholdsStandbys():
		return fmt.Sprintf("no active instance has an address for %s records", x.Type) + standbys
	}
	return ""
}

// emptyReply explains why a valid name has no records.
func emptyReply(r *apitype.DNSReasons) string {
	switch {
	case r.Service != "" && len(r.Instances) == 0:
		return fmt.Sprintf("service %q has no instances in the catalog, or ACLs hide them", r.Service)
	case slices.ContainsFunc(r.Instances, func(in *apitype.DNSInstance) bool { return in.OtherFamily }):
		if r.Type == "A" {
			return "the available instances have only IPv6 addresses; query the type AAAA"
		}
		return "the available instances have only IPv4 addresses; query the type A"
	case r.Service != "":
		return "all instances are excluded"
	case r.Code == "NXDOMAIN":
		return "the name does not exist, or ACLs hide it"
	case r.Code == "NOERROR":
		return "the name has no record of type " + r.Type
	}
	return "the catalog query failed"
}

// dnsInstances adds each instance of the queried service to out, with the reason why the DNS answer
// includes or omits it.
func (e *Explainer) dnsInstances(ctx context.Context, out *apitype.DNSReasons, x *dnsserver.Explanation, seen *intersectedLookup, o mvcc.ReadOptions) error {
	var entries []health.Entry // the instances that match the queried name
	without := ""              // the reason to show for the other instances
	caller := health.Caller{Zone: e.Zone, OnlyPassing: e.Settings.OnlyPassing()}
	switch {
	case x.Query != "":
		query, _ := seen.first.(*prepared.Found)
		if query == nil {
			out.Text = fmt.Sprintf("prepared query %q does not exist, or ACLs deny access to it", x.Query)
			return nil
		}
		if err := query.Err(); err != nil {
			out.Text = err.Error()
		}
		if query.Datacenter != "" && len(query.Entries) > 0 {
			seen.options.Datacenter = query.Datacenter
			out.Text = fmt.Sprintf("the prepared query failed over to datacenter %q", query.Datacenter)
		}
		out.Service, without = query.Service, "it does not match the prepared query"
		entries, caller = query.Entries, query.Caller()
	case x.Service != "":
		entries, _ = seen.first.([]health.Entry)
		without = fmt.Sprintf("it lacks the tag %q", x.Tag)
	default:
		return nil
	}
	found := setOf(entries)
	caller.Port = x.Port
	weights, standby := splitAsDNS(x, entries, caller)
	o.Datacenter = seen.options.Datacenter
	// Use the DNS server's consistency mode, so that the explanation works without a leader
	// whenever DNS does.
	if o.Mode == mvcc.Default {
		o.Mode = seen.options.Mode
	}
	all, err := seen.instances(ctx, o, out.Service)
	if err != nil {
		return err
	}
	if !mvcc.IsRemote(o.Datacenter, e.Datacenter) {
		out.LocalOnly = e.localOnly(out.Service, setOf(all))
	}
	denial := "the agent's DNS token lacks service:read or node:read for it"
	visible, err := seen.visible(ctx, out.Service)
	if mvcc.CodeOf(err) == mvcc.Denied && seen.callerErr == nil {
		denial = "the servers reject the agent's DNS token: " + err.Error()
	} else if err != nil {
		return err
	}
	// The loop modifies a copy of each entry, because the DNS server uses the same cached result.
	for _, own := range all {
		entry := &own
		s, taken := entry.Service, found[nameOf(entry)]
		shown := &apitype.DNSInstance{Node: entry.Node.Name, ServiceID: s.ID, Address: cmp.Or(s.Address, entry.Node.Address), Port: s.PortNamed(x.Port), Checks: []string{}}
		out.Instances = append(out.Instances, shown)
		entry.FailOpen = entry.FailOpen && x.Query == ""
		verdict := byDNS(entry, x.Query == "" && e.Settings.OnlyPassing())
		switch {
		case !visible[nameOf(entry)]:
			shown.Reason, shown.Denied = denial, true
		case x.Port != "" && shown.Port == 0:
			shown.Reason = fmt.Sprintf("it has no port named %q", x.Port)
		case entry.Drained():
			shown.Reason = drainedText(entry)
		case !verdict.Answered && (x.Query == "" || !taken):
			shown.Verdict = verdict
			shown.Reason = checksText(entry, verdict.Checks)
		case entry.IsInternalToOtherHost(e.Host):
			shown.Reason = internalAddressText
		case !taken:
			shown.Reason = without
		case standby[nameOf(entry)] != "":
			shown.Reason = standby[nameOf(entry)]
		default:
			shown.OtherFamily = x.OtherFamily(entry)
			shown.Reason = x.Without(entry)
			if shown.Reason == "" {
				shown.Answered, shown.Weight = true, weights[nameOf(entry)]
			}
		}
	}
	return nil
}

// splitAsDNS divides a service's available instances as the DNS server does. It returns the weight
// of each instance that answers are selected from. For each other instance, it returns the reason
// why the instance is only a standby.
func splitAsDNS(x *dnsserver.Explanation, entries []health.Entry, caller health.Caller) (weights map[instance]int, standby map[instance]string) {
	weights, standby = map[instance]int{}, map[instance]string{}
	split := x.Candidates(entries)
	for _, c := range split.Preferred {
		weights[nameOf(c.Entry)] = c.Weight
	}
	// The key is the instance's node and ID instead of a pointer, because the candidates can be
	// copies of the entries.
	shares := map[instance]health.Share{}
	for entry, share := range health.Distribute(entries, caller).ByEntry() {
		shares[nameOf(entry)] = share
		if share.Reason == health.Unreachable {
			standby[nameOf(entry)] = "it is a standby, and no active instance has that port"
		}
	}
	for _, c := range split.Standby {
		standby[nameOf(c.Entry)] = cmp.Or(standbyText(shares[nameOf(c.Entry)]), "other instances with this kind of address come first")
	}
	return weights, standby
}

// checksText describes the status of each of the entry's checks whose ID is in failing.
func checksText(e *health.Entry, failing []string) string {
	var parts []string
	for _, c := range e.Checks {
		if slices.Contains(failing, c.ID) {
			parts = append(parts, fmt.Sprintf("%s check %s is %s", scope(c.ServiceID == ""), c.ID, c.Status.Phrase()))
		}
	}
	return strings.Join(parts, ", ")
}

// instance identifies a service instance.
type instance struct{ node, id string }

func instanceOn(node, id string) instance { return instance{strings.ToLower(node), id} }

func nameOf(e *health.Entry) instance { return instanceOn(e.Node.Name, e.Service.ID) }

func setOf(entries []health.Entry) map[instance]bool {
	set := make(map[instance]bool, len(entries))
	for i := range entries {
		set[nameOf(&entries[i])] = true
	}
	return set
}
