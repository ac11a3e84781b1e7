package state

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

// A Scope is a set of rows to which the [Condition] of a command can refer.
type Scope int

const (
	// ACLScope has the policies, roles and tokens.
	ACLScope Scope = iota
	// DrainScope has the drains.
	DrainScope
	// Scopes is the number of scopes.
	Scopes
)

// ScopesOf returns the scopes that a command can change, in ascending order. It omits commands
// whose change no conditional command could overwrite, such as the deletion of a token: the update
// of a deleted token fails anyway.
func ScopesOf(cmd any) []Scope {
	switch cmd.(type) {
	case *acl.SetPolicy, *acl.SetRole, *acl.SetToken, *acl.DeletePolicy, *acl.DeleteRole:
		return []Scope{ACLScope}
	case *health.SetDrain, *health.DeleteDrain:
		return []Scope{DrainScope}
	case *Restore:
		return []Scope{ACLScope, DrainScope}
	}
	return nil
}

// Condition returns the check that a command must pass on the state just before its log entry, or
// nil if the command has none. Only the leader makes that check, and no other command of the same
// [Scope] may be in flight meanwhile. Applying the entry ignores the condition, so the entry needs
// no newer protocol.
func Condition(cmd any) func(*View) error {
	switch c := cmd.(type) {
	case *acl.SetPolicy:
		return aclCondition(c.Replaces, c.CheckReplaces)
	case *acl.SetRole:
		return aclCondition(c.Replaces, c.CheckReplaces)
	case *acl.SetToken:
		return aclCondition(c.Replaces, c.CheckReplaces)
	case *health.SetDrain:
		return drainCondition(c.Target, c.CAS)
	case *health.DeleteDrain:
		return drainCondition(c.Target, c.CAS)
	}
	return nil
}

func aclCondition(replaces acl.Fingerprint, check func(*acl.Table) error) func(*View) error {
	if replaces == "" {
		return nil
	}
	return func(v *View) error { return check(v.ACL) }
}

func drainCondition(target health.DrainTarget, cas *uint64) func(*View) error {
	if cas == nil {
		return nil
	}
	return func(v *View) error {
		drains, _ := v.Health.DrainsFor(v.Catalog, target, nil)
		return target.CheckCAS(*cas, drains)
	}
}
