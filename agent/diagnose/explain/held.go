package explain

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
)

// DiscoveryCache returns the status of the agent's discovery cache. It applies no ACLs.
func (e *Explainer) DiscoveryCache() apitype.DiscoveryCache {
	status := e.Cache.Status()
	out := apitype.DiscoveryCache{Stale: status.Stale, AgeSeconds: int(status.Age.Seconds())}
	for _, i := range status.Held {
		held := apitype.HeldInstance{Node: i.Node.Name, Address: i.Node.Address, Until: i.Until.UTC()}
		if s := i.Service; s != nil {
			held.Service, held.ServiceID, held.Address, held.Port = s.Name, s.ID, cmp.Or(s.Address, held.Address), s.Port
		}
		out.Held = append(out.Held, held)
	}
	return out
}

// held returns the instances or nodes in the result for the queried name that the agent still
// serves from its cache, although the servers have lost them. It includes only those that the
// caller may read.
func (s *intersectedLookup) held() []apitype.HeldInstance {
	if s.served.HeldInstances == 0 {
		return nil
	}
	shown := setOf(s.cached())
	switch first := s.first.(type) {
	case *catalog.Node:
		if first != nil {
			shown[instanceOn(first.Name, "")] = true
		}
	case *catalog.AddressOwner:
		if first != nil && first.Service != nil {
			shown[instanceOn(first.Service.Node, first.Service.ID)] = true
		} else if first != nil && first.Node != nil {
			shown[instanceOn(first.Node.Name, "")] = true
		}
	}
	return slices.DeleteFunc(s.DiscoveryCache().Held, func(i apitype.HeldInstance) bool { return !shown[instanceOn(i.Node, i.ServiceID)] })
}
