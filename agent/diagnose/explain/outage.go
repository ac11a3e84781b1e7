package explain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	// serverTimeout is how long the explanation of a DNS answer waits for a server before it uses the agent's caches.
	serverTimeout = 3 * time.Second
	// staleAge is how long a server may be out of contact with the leader before the explanation
	// warns that its answer may be out of date.
	staleAge = 5 * time.Second
)

// permissions resolves a token to its permissions. If the servers are unreachable, acl.down_policy
// decides the result. Both results are nil if ACLs are disabled.
func (e *Explainer) permissions(ctx context.Context, token string) (*acl.Authorizer, error) {
	if e.Access == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	return e.Access.Authorizer(ctx, token)
}

// readable removes everything that the caller may not read from the result of a DNS lookup. It
// applies the same ACL rules as a server would.
func readable(result any, caller *acl.Authorizer) any {
	if caller == nil {
		return result
	}
	sees := func(n *catalog.Node, s *catalog.Service) bool {
		return (n == nil || caller.Decide(acl.Node, n.Name, acl.Read).Allowed) &&
			(s == nil || (caller.Decide(acl.Service, s.Name, acl.Read).Allowed && caller.Decide(acl.Node, s.Node, acl.Read).Allowed))
	}
	switch r := result.(type) {
	case []health.Entry:
		return slices.DeleteFunc(slices.Clone(r), func(e health.Entry) bool { return !sees(e.Node, e.Service) })
	case *prepared.Found:
		if r == nil || !caller.Decide(acl.Service, r.Service, acl.Read).Allowed {
			return (*prepared.Found)(nil)
		}
		return r.Keep(func(e health.Entry) bool { return sees(e.Node, e.Service) })
	case *catalog.Node:
		if !sees(r, nil) {
			return (*catalog.Node)(nil)
		}
	case *catalog.AddressOwner:
		if r != nil && !sees(r.Node, r.Service) {
			return (*catalog.AddressOwner)(nil)
		}
	}
	return result
}

// staleness returns the reason why the DNS answer may be out of date, or "" if it is current.
// answered says whether the answer has any records.
func (s *intersectedLookup) staleness(answered bool) string {
	switch {
	case s.first == nil:
		return ""
	case s.served.HeldInstances > 0 && answered:
		return "the servers have lost data, so the agent holds its earlier answer"
	case !s.served.Cached && s.outage != nil && mvcc.CodeOf(s.outage) != mvcc.Incomplete:
		// The caller's read has failed, but the DNS cache has not noticed the outage yet.
		return "no server responds, so the agent answers from its cache"
	case s.served.Cached:
		return lagText(s.served)
	}
	return lagText(s.meta)
}

// lagText says why a result may be out of date, or returns "".
func lagText(meta mvcc.Meta) string {
	switch age := meta.LastContact.Round(time.Second); {
	case meta.Cached:
		return fmt.Sprintf("no server has a current result, so the agent answers from its cache, which is up to %v old", age)
	case !meta.KnownLeader:
		return "the answering server has no leader, and misses recent changes"
	case meta.LastContact > staleAge:
		return fmt.Sprintf("the answering server may lack the changes of the last %v", age)
	}
	return ""
}

// hidden names the permission that the caller lacks to see the whole answer, or returns "" if none
// is missing. The text does not reveal whether the queried name exists.
func (s *intersectedLookup) hidden(ctx context.Context, service string) string {
	if s.first == nil || mvcc.IsRemote(s.options.Datacenter, s.Datacenter) {
		return ""
	}
	switch caller, _ := s.permissions(ctx, s.token); {
	case caller == nil:
	case service != "" && !caller.Decide(acl.Service, service, acl.Read).Allowed:
		return fmt.Sprintf("your token lacks service:read on %q", service)
	case !caller.AllowsAnyBelow(acl.Node, "", acl.Read):
		return "your token lacks node:read"
	case service != "" && s.token != "" && s.meta.Filtered:
		// Telling the caller that some nodes are hidden reveals nothing new. The response header
		// already tells a caller with a token that ACLs have filtered the result.
		return "your token lacks node:read on some nodes"
	}
	return ""
}
