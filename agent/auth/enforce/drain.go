package enforce

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// drainPermission returns the permission that is needed to start, preview or end a drain. As with a
// deregistration, write access to a node is enough to drain everything on it.
func drainPermission(t health.DrainTarget) (acl.Resource, string, acl.Access) {
	if t.Service != "" {
		return acl.Service, t.Service, acl.Write
	}
	return acl.Node, t.Node, acl.Write
}

// drains is the filter for a list of drains. It removes the drains of nodes and services that the
// caller may not read, and hides who created a drain unless the caller has acl:read.
func (a *caller) drains(value any) (any, bool) {
	all := value.([]health.DrainStatus)
	shown := keep(all, func(s health.DrainStatus) bool {
		t := s.Drain.Target
		return a.node(t.Node) && (t.Service == "" || a.service(t.Service))
	})
	if !a.seesAuthors() {
		for i := range shown {
			shown[i].Drain = drainWithoutAuthor(shown[i].Drain)
		}
	}
	return shown, len(shown) < len(all)
}

func drainWithoutAuthor(d *health.Drain) *health.Drain {
	shown := *d
	shown.By.Accessor = ""
	return &shown
}
