package consumers

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/consumer"
)

func (s *survey) result(confirmed bool) *consumer.Result {
	out := &consumer.Result{
		Service: s.request.Service, Index: s.evidence.target.Index, Confirmed: confirmed,
		Selected: s.service.selected, Available: s.service.available,
		Consumers: []consumer.Consumer{}, Unknown: append([]consumer.Unknown{}, s.conclusion.unknown...), Absent: s.conclusion.absent,
	}
	if s.readErr != nil {
		out.Unknown = append(out.Unknown, consumer.Unknown{Reason: "the current instances cannot be read: " + s.readErr.Error()})
	}
	if !s.existed && s.evidence.waits {
		out.Unknown = append(out.Unknown, consumer.Unknown{Reason: "no such instance is registered, drained or recently removed; check the names"})
	}
	for _, m := range distinct(s.evidence.members) {
		a := s.evidence.agents[m.ID]
		// Skip an agent without a report. If the consumers are confirmed to be up to date, also
		// skip a report with outdated clients. Such a report can only come from an agent that is
		// gone, whose clients may have moved to another agent since.
		if a == nil || a.listing == nil || (confirmed && a.listing.isBehind()) {
			continue
		}
		out.Agents++
		if out.Agents == 1 || a.listing.Reach < out.Reach {
			out.Reach = a.listing.Reach
		}
		out.Omitted += a.listing.Omitted
		for _, c := range a.listing.Consumers {
			c.Node = m.Name
			out.Consumers = append(out.Consumers, c)
		}
	}
	out.Exceptions = exceptions(out, s.service.bridged)
	return out
}

// finish prepares a result for the caller: it blanks the fields that the caller may not read, and
// sorts and truncates the lists. Entries with blanked fields stay in the lists, because they
// explain the outcome. caller is nil if ACLs are disabled.
func finish(r *consumer.Result, caller *acl.Authorizer) {
	if checkService(caller, r.Service) != nil {
		omitConsumers(r)
	}
	if caller != nil {
		redact(r, func(node string) bool { return caller.Check(acl.Node, node, acl.Read) == nil }, caller.Check(acl.ACL, "", acl.Read) == nil)
	}
	slices.SortFunc(r.Consumers, compareConsumers)
	slices.SortFunc(r.Unknown, func(a, b consumer.Unknown) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Reason, b.Reason))
	})
	if len(r.Unknown) > maxNamed {
		r.Unknown, r.OmittedUnknown = r.Unknown[:maxNamed], len(r.Unknown)-maxNamed
	}
}

func omitConsumers(r *consumer.Result) {
	*r = consumer.Result{
		Service: r.Service, Confirmed: r.Confirmed, Exceptions: r.Exceptions, Selected: r.Selected, Available: r.Available,
		Consumers: []consumer.Consumer{}, Unknown: []consumer.Unknown{}, Redacted: true,
	}
}

// anonymize reduces a result for a caller who may not read the service. It keeps only whether the
// consumers are confirmed to be up to date, and whether any instance is registered or available.
// The given name replaces the service's real name.
func anonymize(r *consumer.Result, name string) {
	omitConsumers(r)
	r.Service, r.Selected, r.Available = name, min(r.Selected, 1), make([]consumer.Instance, min(len(r.Available), 1))
}

func redact(r *consumer.Result, readsNode func(string) bool, readsACLs bool) {
	for i := range r.Consumers {
		c := &r.Consumers[i]
		if !readsNode(c.Node) {
			c.Node, c.Address, c.Program, c.AccessorID = "", "", "", ""
		}
		if !readsACLs {
			c.AccessorID = ""
		}
	}
	for _, list := range [][]consumer.Unknown{r.Unknown, r.Absent} {
		for i, u := range list {
			if !readsNode(u.Node) {
				list[i].Node = ""
			}
		}
	}
	for i, instance := range r.Available {
		if !readsNode(instance.Node) {
			r.Available[i] = consumer.Instance{}
		}
	}
}
