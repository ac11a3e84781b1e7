package enforce

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/shared"
)

// registerShared authorizes a registration on a shared node.
func (a *writer) registerShared(c *shared.Register) error {
	if c.Service == nil {
		return a.checkSharedInstance(c.Node, c.ServiceID)
	}
	// A new instance on the shared node takes precedence over an instance with the same ID on a
	// member's own node, so the caller needs write access to that instance too.
	for _, m := range a.view.Shared.Members(c.Node, nil) {
		if own := a.view.Catalog.Instance(m.Name, c.ServiceID); own != nil && a.view.Catalog.Instance(c.Node, c.ServiceID) == nil {
			if err := a.CheckStored(acl.Service, own.Name, acl.Write); err != nil {
				return err
			}
		}
	}
	s := *c.Service
	s.ID = c.ServiceID
	return a.setService(c.Node, &s)
}

func (a *writer) checkSharedInstance(node, id string) error {
	if s := a.view.SharedInstance(node, id); s != nil {
		return a.CheckStored(acl.Service, s.Name, acl.Write)
	}
	return nil
}

func (a *writer) checkSharedCheck(node, id string) error {
	if c := a.view.SharedCheck(node, id); c != nil {
		return a.CheckStored(acl.Service, c.ServiceName, acl.Write)
	}
	return nil
}
