package state

// explainShared fills in the fields of r that apply to an instance on a shared node. It does
// nothing for other instances.
func (v *View) explainShared(r *Reason) {
	r.Shared = v.Shared.Node(r.Node.Name, nil)
	if r.Shared == nil {
		return
	}
	r.Replaced = v.Shared.Replacement(r.Node.Name, r.Service.ID)
	for i := range r.Checks {
		reason := &r.Checks[i]
		if c := v.Shared.Check(r.Node.Name, reason.Check.ID); c != nil {
			reason.Runner, reason.RemoveAfter = r.Shared.Runner(c).Name, c.Definition.DeregisterCriticalServiceAfter
		}
	}
}
