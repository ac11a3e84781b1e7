package api

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// describeACL records in the audit entry whether cmd creates or updates an ACL object, and which
// object. It ignores other commands.
func (e *auditEntry) describeACL(cmd any) {
	create := true
	switch cmd := cmd.(type) {
	case *acl.SetToken:
		create, e.written.Token = cmd.Create, &cmd.Token
	case *acl.SetRole:
		create, e.written.Role = cmd.Create, &cmd.Role
	case *acl.SetPolicy:
		create, e.written.Policy = cmd.Create, &cmd.Policy
	case *acl.SetBindingRule:
		create, e.written.Binding = cmd.Create, &cmd.Rule
	case *acl.SetAuthMethod:
		create = cmd.Create
	case *acl.Bootstrap, *acl.Login:
	default:
		return
	}
	e.Action = "update"
	if create {
		e.Action = "create"
	}
}

// auditedGrants lists the permissions of an ACL object.
func auditedGrants(row acl.Row) (out []string) {
	switch {
	case row.Token != nil:
		out = grantNames(row.Token.Grants)
		for _, role := range row.Token.Roles {
			out = append(out, grantName(nil, "role", role.Name, role.ID))
		}
	case row.Role != nil:
		out = grantNames(row.Role.Grants)
	case row.Policy != nil:
		// Record the parsed rules, because comments in the policy's source text could contain
		// secrets. The parse error can be ignored, because invalid rules are never stored.
		rules, _ := acl.Parse(row.Policy.Rules)
		for _, rule := range rules {
			out = append(out, grantName(row.Policy.Datacenters, rule.String()))
		}
	case row.Binding != nil:
		b := row.Binding
		out = []string{grantName(nil, b.BindType, b.BindName, b.BindVar, "for", b.AuthMethod)}
		if b.Selector != "" {
			out[0] += " if " + b.Selector
		}
	}
	return out
}

func grantNames(g acl.Grants) (out []string) {
	for _, p := range g.Policies {
		out = append(out, grantName(nil, "policy", p.Name, p.ID))
	}
	for _, s := range g.ServiceIdentities {
		out = append(out, grantName(s.Datacenters, "service", s.Service))
	}
	for _, n := range g.NodeIdentities {
		out = append(out, grantName([]string{n.Datacenter}, "node", n.Node))
	}
	for _, t := range g.TemplatedPolicies {
		out = append(out, grantName(t.Datacenters, "templated-policy", t.Template, t.Name))
	}
	return out
}

// grantName describes one grant for the audit log. It joins the non-empty words with spaces, and
// appends the datacenters to which the grant is limited, if any.
func grantName(datacenters []string, words ...string) string {
	if len(datacenters) > 0 {
		words = append(words, "in", strings.Join(datacenters, ","))
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}
