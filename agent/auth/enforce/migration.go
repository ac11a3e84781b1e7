package enforce

import "github.com/muster-sd/muster/catalog/acl"

// checkMigration checks access to a migration from Consul. Reading its status requires
// operator:read. If manage is true, the request reads its data or advances it, which requires
// acl:write and operator:write.
func (a *caller) checkMigration(manage bool) error {
	if !manage {
		return a.Check(acl.Operator, "", acl.Read)
	}
	if err := a.Check(acl.ACL, "", acl.Write); err != nil {
		return err
	}
	return a.Check(acl.Operator, "", acl.Write)
}
