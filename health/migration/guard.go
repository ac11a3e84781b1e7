package migration

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
)

// Guard returns an error if cmd would change an object that Consul owns.
func (t *Table) Guard(cmd any) error {
	if !t.InUse() {
		return nil
	}
	s := t.Status()
	if s.Phase != Copying {
		return nil
	}
	switch c := cmd.(type) {
	case *kv.Set:
		return s.guardKey(c.Key)
	case *kv.CAS:
		return s.guardKey(c.Key)
	case *kv.Delete:
		return s.guardKey(c.Key)
	case *kv.DeleteCAS:
		return s.guardKey(c.Key)
	case *kv.DeleteTree:
		return s.guardKey(c.Prefix)
	case *kv.Write:
		return s.guardKey(c.Op.Key)
	case *health.Transaction:
		for _, o := range c.Ops {
			if o.KV != nil && !o.KV.Reads() {
				if err := s.guardKey(o.KV.Key); err != nil {
					return err
				}
			}
		}
	}
	if o := changedBy(cmd); o.Kind != "" && t.IsImported(o.Kind, o.ID) {
		return conflict("The %s %s is owned by Consul until `muster migrate consul -finish`. Change it in Consul.", o.Kind, o.ID)
	}
	return nil
}

// guardKey returns an error if Consul still owns key, which may also be the prefix of a recursive
// delete.
func (s *Status) guardKey(key string) error {
	if s.Covering(key) != nil {
		return nil
	}
	return conflict("The key or prefix %.256q is owned by Consul. Write it in Consul, or move it with `muster migrate consul -handover=PREFIX`.", key)
}

// changedBy returns the ACL object or prepared query that cmd changes, or the zero value.
func changedBy(cmd any) Object {
	switch c := cmd.(type) {
	case *acl.SetPolicy:
		return Object{Policy, c.Policy.ID}
	case *acl.DeletePolicy:
		return Object{Policy, c.ID}
	case *acl.SetRole:
		return Object{Role, c.Role.ID}
	case *acl.DeleteRole:
		return Object{Role, c.ID}
	case *acl.SetToken:
		return Object{Token, c.Token.Accessor}
	case *acl.DeleteToken:
		return Object{Token, c.Accessor}
	case *acl.Logout:
		return Object{Token, c.Accessor}
	case *acl.SetAuthMethod:
		return Object{AuthMethod, c.Method.Name}
	case *acl.DeleteAuthMethod:
		return Object{AuthMethod, c.Name}
	case *acl.SetBindingRule:
		return Object{BindingRule, c.Rule.ID}
	case *acl.DeleteBindingRule:
		return Object{BindingRule, c.ID}
	case *prepared.Update:
		return Object{Query, c.Query.ID}
	case *prepared.Delete:
		return Object{Query, c.ID}
	}
	return Object{}
}
