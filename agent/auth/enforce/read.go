package enforce

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// filter removes the parts of a result that a caller may not read, and reports whether it
// removed anything. It does not modify its argument.
type filter = func(value any) (shown any, removed bool)

// Authorize checks a query before it is evaluated on v. It returns the query to evaluate in
// place of q, and a filter that turns that query's result into the caller's result for q. A
// nil filter means that the caller may read the whole result.
func (r *Enforcer) Authorize(v *state.View, token string, q any) (any, filter, error) {
	allowed, f, _, err := r.AuthorizeShared(v, token, q)
	return allowed, f, err
}

// AuthorizeShared is like [Enforcer.Authorize], but also returns a key under which the filtered
// result can be cached. Callers with the same visibility get the same filtered result at each
// index; see [Visibility]. If visibility is empty, there is no filter or its result must not be
// shared.
func (r *Enforcer) AuthorizeShared(v *state.View, token string, q any) (allowed any, f filter, visibility string, err error) {
	a, err := r.caller(v, token)
	if err != nil {
		return nil, nil, "", err
	}
	rule := r.rules.ofQuery(q)
	if rule == nil {
		return q, nil, "", noRule(q)
	}
	if allowed, f, err = rule.read(reader{a, r, v}, q); f != nil && rule.cached {
		visibility = a.visibility()
	}
	return allowed, f, visibility, err
}

// reader authorizes one query of a caller.
type reader struct {
	*caller
	rights *Enforcer
	view   *state.View
}

// Read checks the query q like [Enforcer.Authorize], but returns no replacement query. The caller
// evaluates q unchanged, and applies the returned filter to the result.
//
// Prefer Authorize. Its replacement query avoids evaluating the operations in q whose results the
// token may not read.
func (r *Enforcer) Read(v *state.View, token string, q any) (filter, error) {
	allowed, f, err := r.Authorize(v, token, q)
	if err != nil || allowed == q {
		return f, err
	}
	answer, err := v.Query(allowed, nil)
	if err != nil {
		return nil, err
	}
	return func(any) (any, bool) { return f(answer.Value) }, nil
}

// checkKeyList checks key:list on a prefix if the configuration requires it.
func (a reader) checkKeyList(prefix string) error {
	if !a.rights.ListKeys {
		return nil
	}
	return a.Check(acl.Key, prefix, acl.List)
}

// keys, nodes and instances return the filter c, or nil if the caller may read every resource of
// that kind. A nil filter lets callers share the unfiltered result through caches.

func (a *caller) keys(c filter) filter { return unless(a.seesKeys, c) }

func (a *caller) nodes(c filter) filter { return unless(a.seesNodes, c) }

func (a *caller) instances(c filter) filter { return unless(a.seesNodes && a.seesServices, c) }

// forService is like [caller.instances], for a result that covers only the given service. It also
// returns nil if the caller may read that service and all nodes. An empty service means all
// services.
func (a *caller) forService(service string, c filter) filter {
	return unless(a.seesNodes && (a.seesServices || (service != "" && a.service(service))), c)
}

func unless(seesAll bool, c filter) filter {
	if seesAll {
		return nil
	}
	return c
}

func (a *caller) key(name string) bool     { return a.Decide(acl.Key, name, acl.Read).Allowed }
func (a *caller) node(name string) bool    { return a.Decide(acl.Node, name, acl.Read).Allowed }
func (a *caller) service(name string) bool { return a.Decide(acl.Service, name, acl.Read).Allowed }

func (a *caller) session(s *session.Session) bool {
	return a.Decide(acl.Session, s.Node, acl.Read).Allowed
}

func (a *caller) instance(s *catalog.Service) bool { return a.node(s.Node) && a.service(s.Name) }

func (a *caller) check(c *health.Check) bool {
	return a.node(c.Node) && (c.ServiceID == "" || a.service(c.ServiceName))
}

func (a *caller) addressOwner(o *catalog.AddressOwner) bool {
	return (o.Node == nil || a.node(o.Node.Name)) && (o.Service == nil || a.instance(o.Service))
}

// keyOrBelow reports whether key is visible in the result of q. A key that was truncated at
// the separator is visible if any key below it is readable.
func (a *caller) keyOrBelow(v *state.View, q *kv.Keys, key string) bool {
	if a.key(key) {
		return true
	}
	if q.Separator == "" || !strings.HasSuffix(key, q.Separator) {
		return false
	}
	below, _ := v.KV.List(&kv.List{Prefix: key}, nil)
	return slices.ContainsFunc(below, func(e *kv.Entry) bool { return a.key(e.Key) })
}

// serviceTags returns a filter that builds the service list from readable instances only.
func (a *caller) serviceTags(v *state.View, q *catalog.Services) filter {
	return func(value any) (any, bool) {
		all, shown, removed := value.(catalog.ServiceTags), catalog.ServiceTags{}, false
		seesAll := a.seesInstancesOf(v)
		for _, s := range all {
			switch {
			case !a.service(s.Name):
				removed = true
			case a.seesNodes || seesAll(s.Name):
				shown = append(shown, s)
			default:
				instances, _ := v.Catalog.Instances(&catalog.Instances{Service: s.Name, NodeMeta: q.NodeMeta}, nil)
				readable := keep(instances, func(i *catalog.Instance) bool { return a.instance(i.Service) })
				part := tagsOf(readable)
				v.Health.AddWeightVersions(v.Catalog, part)
				shown, removed = append(shown, part...), removed || len(readable) < len(instances)
			}
		}
		if !removed {
			return all, false // return the original, which caches recognize
		}
		return shown, true
	}
}

// seesInstancesOf returns a function that reports whether the caller may read every instance of a service.
func (a *caller) seesInstancesOf(v *state.View) func(service string) bool {
	nodes := map[string]bool{}
	return func(service string) bool {
		for s := range v.Catalog.InstancesOf(service) {
			if (!nodes[s.Node] && !a.node(s.Node)) || (s.Name != service && !a.service(s.Name)) {
				return false
			}
			nodes[s.Node] = true
		}
		return true
	}
}

// tagsOf builds a service list from instances that are sorted by service.
func tagsOf(instances []*catalog.Instance) catalog.ServiceTags {
	if len(instances) == 0 {
		return nil
	}
	return catalog.TagsOf(func(yield func(*catalog.Service) bool) {
		for _, i := range instances {
			if !yield(i.Service) {
				return
			}
		}
	})
}

func (a *caller) nodeDetail(value any) (any, bool) {
	d := value.(*catalog.NodeDetail)
	if d == nil || !a.node(d.Node.Name) {
		return (*catalog.NodeDetail)(nil), d != nil
	}
	shown := &catalog.NodeDetail{Node: d.Node, Services: keep(d.Services, a.instance)}
	if len(shown.Services) == len(d.Services) {
		return d, false // return the original, which caches recognize
	}
	return shown, true
}

func (a *caller) reasons(value any) (any, bool) {
	all := value.(*state.Reasons)
	shown := *all
	may := func(r state.Reason) bool { return a.instance(r.Service) }
	shown.Instances, shown.Gone = keep(shown.Instances, may), keep(shown.Gone, may)
	a.hideSameAddress(shown.Instances)
	return &shown, len(shown.Instances)+len(shown.Gone) < len(all.Instances)+len(all.Gone)
}

// verdicts returns the filter for a [health.HeldQuery]. It replaces the result for each target that
// the caller may not read with [health.Unconfirmed].
//
// If the servers have lost an agent's DNS token, the agent sends this query with its agent token,
// which usually cannot read other nodes. A token that may write some node therefore needs only
// service:read to ask about an instance. That permission also lets any token read the instance's
// checks in a transaction. The result additionally reveals whether the node exists and has a
// critical check, which gossip largely reveals too.
func (a *caller) verdicts(v *state.View, q *health.HeldQuery) filter {
	return func(value any) (any, bool) {
		isAgent := a.AllowsAnyBelow(acl.Node, "", acl.Write)
		shown, removed := slices.Clone(value.([]health.Confirmation)), false
		for i, t := range q.Targets {
			if s := v.Catalog.Instance(t.Node, t.ID); s != nil && t.Service == "" {
				t.Service = s.Name
			}
			visible := a.node(t.Node)
			if t.Service != "" {
				visible = (visible || (isAgent && t.ID != "")) && a.service(t.Service)
			}
			if !visible {
				shown[i], removed = health.Unconfirmed, true
			}
		}
		return shown, removed
	}
}

// summary returns a filter that recounts the summary from readable nodes and services.
func (a *caller) summary(v *state.View) filter {
	return func(value any) (any, bool) {
		all := value.(*health.Summary)
		shown, _ := v.Summary(a.node, a.service, nil)
		if len(shown.Nodes) == len(all.Nodes) && countInstances(shown) == countInstances(all) {
			return all, false // return the original, which caches recognize
		}
		return shown, true
	}
}

func countInstances(s *health.Summary) (n int) {
	for _, service := range s.Services {
		n += service.Counts.Passing + service.Counts.Warning + service.Counts.Critical
	}
	return n
}

// overview returns a filter that computes the overview again, from readable nodes and services.
func (a *caller) overview(v *state.View, q *overview.Query) filter {
	return func(value any) (any, bool) {
		all := value.(*overview.Report).Totals
		shown, _ := v.Overview(q, a.node, a.service, nil)
		shown.Restricted = true
		return shown, shown.Totals.Instances < all.Instances || shown.Totals.Nodes < all.Nodes
	}
}

// prepared checks read access to the prepared query q, which the caller selected with the name or
// ID in requested. q may be nil. An unnamed query needs no permission, because knowing its ID is
// enough.
func (a *caller) prepared(q *prepared.Query, requested string) error {
	switch {
	case q == nil || !q.Named():
		return nil
	case q.Name == requested:
		return a.Check(acl.Query, q.Name, acl.Read)
	}
	return a.CheckStored(acl.Query, q.Name, acl.Read)
}

// preparedList returns a filter for the list of prepared queries. Listing unnamed queries
// requires acl:write.
func (a *caller) preparedList() filter {
	hide := redacted(a, hideQueryToken)
	if hide == nil && a.DecideBelow(acl.Query, "", acl.Read).Allowed {
		return nil
	}
	keep := listFilter(func(q *prepared.Query) bool {
		if !q.Named() {
			return hide == nil
		}
		return a.Decide(acl.Query, q.Name, acl.Read).Allowed
	})
	return func(value any) (any, bool) {
		shown, removed := keep(value)
		if hide != nil {
			shown, _ = hide(shown)
		}
		return shown, removed
	}
}

// execute returns the filter for the result of a prepared query. The filter uses the permissions of
// the token that is stored in the query or, if the query has none, those of the caller.
func (r *Enforcer) execute(v *state.View, a *caller, e *prepared.Execute) (filter, error) {
	if token := storedQueryToken(v, e); token != "" {
		owner, err := r.caller(v, token)
		if err != nil {
			return nil, err
		}
		a = owner
	}
	if q, _, _ := v.Prepared.Explain(e.Name, nil); q != nil {
		return a.forService(q.Service.Service, a.foundFilter()), nil
	}
	return a.foundFilter(), nil
}

// foundFilter returns the filter for the instances that a prepared query found.
func (a *caller) foundFilter() filter {
	return a.instances(func(value any) (any, bool) {
		found := value.(*prepared.Found)
		if found == nil || !slices.ContainsFunc(found.Entries, func(e health.Entry) bool { return !a.instance(e.Service) }) {
			return found, false // return the original, which caches recognize
		}
		shown := found.Keep(func(e health.Entry) bool { return a.instance(e.Service) })
		return shown, len(shown.Entries) < len(found.Entries)
	})
}

// storedQueryToken returns the stored token of a prepared query, or "".
func storedQueryToken(v *state.View, e *prepared.Execute) string {
	if q := v.Prepared.Find(e.Name); q != nil {
		return string(q.Token)
	}
	return ""
}

// listFilter returns a filter for a result of type []T. The filter keeps only the elements for
// which the given function returns true.
func listFilter[T any](may func(T) bool) filter {
	return func(value any) (any, bool) {
		all := value.([]T)
		if !slices.ContainsFunc(all, func(e T) bool { return !may(e) }) {
			return all, false // return the original, which caches recognize
		}
		return keep(all, may), true
	}
}

func keep[L ~[]T, T any](list L, may func(T) bool) L {
	if list == nil {
		return nil
	}
	out := L{}
	for _, e := range list {
		if may(e) {
			out = append(out, e)
		}
	}
	return out
}

// rowFilter returns a filter for a result that is a single row or nil.
func rowFilter[T any](may func(*T) bool) filter {
	return func(value any) (any, bool) {
		one := value.(*T)
		if one == nil || may(one) {
			return one, false
		}
		return (*T)(nil), true
	}
}
