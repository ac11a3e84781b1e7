package api

import (
	"cmp"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// This file handles the cas parameter of ACL updates and drains. The agent first compares the
// parameter with the current object, and then sends a condition that the leader checks atomically
// with the write. A leader of release 0.17 ignores that condition, but the agent's comparison still
// detects every change that was made before the request, if the token may read the object.

// addACLCondition makes an ACL command depend on the cas parameter, if the request has one. It
// returns an error if the object has changed, or if the command cannot have a condition.
func (c *call) addACLCondition(cmd any) error {
	cas, err := c.optionalCAS()
	if cas == nil {
		return err
	}
	switch cmd := cmd.(type) {
	case *acl.SetPolicy:
		if !cmd.Create {
			cmd.Replaces, err = fingerprintAt(c, *cas, "policy", &acl.PolicyQuery{ID: cmd.Policy.ID},
				func(p *acl.Policy) (uint64, acl.Fingerprint) { return p.ModifyIndex, p.Fingerprint() })
			return err
		}
	case *acl.SetRole:
		if !cmd.Create {
			cmd.Replaces, err = fingerprintAt(c, *cas, "role", &acl.RoleQuery{ID: cmd.Role.ID},
				func(r *acl.Role) (uint64, acl.Fingerprint) { return r.ModifyIndex, r.Fingerprint() })
			return err
		}
	case *acl.SetToken:
		if !cmd.Create {
			cmd.Replaces, err = fingerprintAt(c, *cas, "token", &acl.TokenQuery{Accessor: cmd.Token.Accessor},
				func(t *acl.Token) (uint64, acl.Fingerprint) { return t.ModifyIndex, t.Fingerprint() })
			return err
		}
	}
	return badRequest("Invalid cas: this request cannot be conditional. Omit cas, which applies only to an update of a policy, role or token")
}

// fingerprintAt returns the fingerprint of the ACL object that q selects, or an error unless the
// object's ModifyIndex is cas. version returns both values of an object.
func fingerprintAt[Row any](c *call, cas uint64, kind string, q any, version func(*Row) (uint64, acl.Fingerprint)) (acl.Fingerprint, error) {
	row, _, err := readCurrent[*Row](c, q)
	if err != nil {
		return "", err
	}
	if row != nil {
		if index, fingerprint := version(row); index == cas {
			return fingerprint, nil
		}
	}
	return "", c.refuseMismatch(aclResource, acl.Mismatch(kind))
}

// drainCAS returns the cas parameter, or nil if the request has none. It returns an error if the
// target's drain does not match the parameter.
func (c *call) drainCAS(target health.DrainTarget) (*uint64, error) {
	cas, err := c.optionalCAS()
	if cas == nil {
		return nil, err
	}
	drains, meta, err := readCurrent[[]health.DrainStatus](c, &health.Drains{Target: &target})
	if err != nil {
		return nil, err
	}
	if meta.Filtered && target.CheckCAS(0, drains) == nil {
		return cas, nil // ACLs may have hidden the target's drain, so only the leader can decide
	}
	if mismatch := target.CheckCAS(*cas, drains); mismatch != nil {
		c.auditObjects(onNode(target.Node, target.ServiceID))
		return nil, c.refuseMismatch(func(*call) (acl.Resource, string, nameSource) {
			if target.Service != "" {
				return acl.Service, target.Service, nameGiven
			}
			return acl.Node, target.Node, nameGiven
		}, mismatch)
	}
	return cas, nil
}

// readCurrent runs a query in the request's datacenter, and never returns a cached result.
func readCurrent[R any](c *call, q any) (R, mvcc.Meta, error) {
	return apitype.Read[R](c.r.Context(), c.h.Store, mvcc.ReadOptions{Token: c.token(), Datacenter: c.datacenter()}, q)
}

// refuseMismatch returns mismatch if the caller may write the subject, and otherwise the denial
// that the write would have received.
func (c *call) refuseMismatch(to subject, mismatch error) error {
	return cmp.Or(c.mayRemotely(writing(to)), mismatch)
}
