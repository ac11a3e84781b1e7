package rights

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// drainPermission returns the permission that starts, previews or ends a drain. As for a deregistration, write
// access to a node covers everything on it.
func drainPermission(t health.DrainTarget) (acl.Resource, string, acl.Access) {
	if t.Service != "" {
		return acl.Service, t.Service, acl.Write
	}
	return acl.Node, t.Node, acl.Write
}

// drains filters a list of drains.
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
