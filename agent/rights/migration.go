package rights

import "github.com/muster-sd/muster/catalog/acl"

// checkMigration checks access to the status of a migration or, with manage, to its data and steps.
func (a *caller) checkMigration(manage bool) error {
	if !manage {
		return a.Check(acl.Operator, "", acl.Read)
	}
	if err := a.Check(acl.ACL, "", acl.Write); err != nil {
		return err
	}
	return a.Check(acl.Operator, "", acl.Write)
}
