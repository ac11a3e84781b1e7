package rights

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/shared"
)

// writeShared checks a client's command on a shared node, which needs what it needs at an agent: service:write on
// the instance, and on the one that it replaces. [state.View.Admit] refuses a command whose target does not exist.
func (a *writer) writeShared(cmd any) error {
	a.granted = true // the leader logs none of these unless it changes the state
	switch c := cmd.(type) {
	case *shared.Register:
		if c.Service == nil {
			return a.checkSharedInstance(c.Node, c.ServiceID)
		}
		for _, m := range a.view.Shared.Members(c.Node, nil) { // a new ID also takes precedence over their own instances
			if own := a.view.Catalog.Instance(m.Name, c.ServiceID); own != nil && a.view.Catalog.Instance(c.Node, c.ServiceID) == nil {
				if err := a.CheckStored(acl.Service, own.Name, acl.Write); err != nil {
					return err
				}
			}
		}
		s := *c.Service
		s.ID = c.ServiceID
		return a.setService(c.Node, &s)
	case *shared.Move:
		if err := a.checkOwner(c.From.Name, c.Register.ServiceID); err != nil {
			return err
		}
		return a.writeShared(&c.Register)
	case *shared.Deregister:
		if c.OfCheck {
			return a.checkSharedCheck(c.Node, c.ID)
		}
		return a.checkSharedInstance(c.Node, c.ID)
	case *shared.Maintain:
		return a.checkSharedInstance(c.Row.Node, c.Row.ServiceID)
	case *shared.Report:
		return a.checkSharedCheck(c.Node, c.CheckID)
	}
	return noRule(cmd)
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
