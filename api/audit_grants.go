package api

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// describeACL notes the action and the object of a command, if it writes an ACL object. stored may be nil.
func (e *auditEntry) describeACL(cmd any, stored *acl.Row) {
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
	if stored != nil {
		e.written = *stored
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
		// The text itself may have secrets in comments. Invalid rules are never stored.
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

// grantName joins the words that are not empty, and the datacenters to which the grant is limited.
func grantName(datacenters []string, words ...string) string {
	if len(datacenters) > 0 {
		words = append(words, "in", strings.Join(datacenters, ","))
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}
