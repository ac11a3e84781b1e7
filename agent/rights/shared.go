package rights

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/shared"
)

// writeShared authorizes a client's command on a shared node. The rule is the same as for a
// registration at an agent: the caller needs service:write on the instance, and on any instance
// that it replaces. A command whose target does not exist passes, and [state.View.Admit] then
// refuses it.
func (a *writer) writeShared(cmd any) error {
	a.granted = true // no dry run needed: the leader logs these only if they change the state
	switch c := cmd.(type) {
	case *shared.Register:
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
