package aclcmd

import (
	"errors"
	"flag"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func roleCommand() *cli.Command {
	return &cli.Command{
		Name:    "role",
		Summary: "Manage ACL roles",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster acl role list"},
			{Description: "Create a role for all web servers", Line: "muster acl role create -name=web -service-identity=web -policy-name=logs"},
		},
		Children: []*cli.Command{
			{
				Name:     "create",
				Summary:  "Create a role",
				Examples: []cli.Example{{Description: "Create a role with two policies", Line: "muster acl role create -name=ops -policy-name=keys -policy-name=nodes"}},
				New:      func() cli.Runner { return &createRoleRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Delete a role and unlink it from tokens",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl role delete -name=web"}},
				New: func() cli.Runner {
					return cli.WithClient(&deleteRunner[api.ACLRole]{
						one: roleReference(), title: "Role", id: func(r *api.ACLRole) string { return r.ID }, remove: (*api.ACL).RoleDelete,
					})
				},
			},
			{
				Name:     "list",
				Summary:  "List all roles",
				Examples: []cli.Example{{Description: "Print the full list", Line: "muster acl role list"}},
				New: func() cli.Runner {
					return cli.WithClient(&listRunner[*api.ACLRole]{
						kinds: "roles", list: (*api.ACL).RoleList,
						title: func(r *api.ACLRole) string { return r.Name }, show: (*printer).roleEntry,
					})
				},
			},
			{
				Name:     "read",
				Summary:  "Show a role",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl role read -name=web"}},
				New: func() cli.Runner {
					return cli.WithClient(&readRunner[api.ACLRole]{one: roleReference(), show: (*printer).role})
				},
			},
			{
				Name:    "update",
				Summary: "Update a role",
				Details: `Adds the specified policies and identities to the role. With -no-merge, they replace the
existing ones.`,
				Examples: []cli.Example{
					{Description: "Add a policy", Line: "muster acl role update -name=web -policy-name=logs"},
					{Description: "Replace all policies and identities", Line: "muster acl role update -name=web -policy-name=logs -no-merge"},
				},
				New: func() cli.Runner { return cli.WithClient(&updateRoleRunner{one: roleReference()}) },
			},
		},
	}
}

func roleReference() *reference[api.ACLRole] {
	return &reference[api.ACLRole]{kind: "role", byID: (*api.ACL).RoleRead, byName: (*api.ACL).RoleReadByName, ids: roleIDs}
}

func roleIDs(acl *api.ACL, q *api.QueryOptions) func() ([]string, error) {
	return idsOf(acl.RoleList, q, func(r *api.ACLRole) string { return r.ID })
}

type createRoleRunner struct {
	aclFlags
	name, description string
	grants            grantFlags
}

func (r *createRoleRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.grants.define(flags, "", false)
	r.grants.defineVariables(flags)
	flags.StringVar(&r.name, "name", "", "The `name` of the role.")
	flags.StringVar(&r.description, "description", "", "A description of the role.")
}

func (r *createRoleRunner) Run(streams cli.Streams, _ []string) error {
	if r.name == "" {
		return errors.New("-name is required")
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	given, err := r.grants.read(client, r.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	role := &api.ACLRole{Name: r.name, Description: r.description}
	setRoleGrants(role, given)
	if role, _, err = client.ACL().RoleCreate(role, nil); err != nil {
		return fmt.Errorf("cannot create the role %q: %w", r.name, err)
	}
	return r.print(streams.Out, role, func(s *printer) { s.role(role) })
}

type updateRoleRunner struct {
	aclFlags
	one         *reference[api.ACLRole]
	flags       *flag.FlagSet
	description string
	grants      grantFlags
	noMerge     bool
}

func (r *updateRoleRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.one.Define(flags)
	r.grants.define(flags, "", false)
	r.grants.defineVariables(flags)
	r.flags = flags
	flags.StringVar(&r.description, "description", "", "A description of the role.")
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace all fields except the ID and name, clearing those not specified.")
}

func (r *updateRoleRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	role, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	given, err := r.grants.read(client, r.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	if !r.noMerge {
		changed := grantsOfRole(role)
		changed.add(given)
		given = changed
	}
	setRoleGrants(role, given)
	setIf(r.one.name != "", &role.Name, r.one.name)
	setIf(r.noMerge || cli.IsSet(r.flags, "description"), &role.Description, r.description)
	id := role.ID
	streams.Caution(lockoutWarning(client, role, false))
	if role, _, err = client.ACL().RoleUpdate(role, nil); err != nil {
		return fmt.Errorf("cannot update the role %s: %w", id, err)
	}
	return r.print(streams.Out, role, func(s *printer) { s.role(role) })
}

func (s *printer) role(r *api.ACLRole) {
	s.line(otherLabels, "ID", r.ID)
	s.line(otherLabels, "Name", r.Name)
	s.roleRest(r)
}

func (s *printer) roleEntry(r *api.ACLRole) {
	s.line(otherLabels, "ID", r.ID)
	s.roleRest(r)
}

func (s *printer) roleRest(r *api.ACLRole) {
	s.line(otherLabels, "Description", r.Description)
	s.metadata(otherLabels, r.Hash, r.CreateIndex, r.ModifyIndex)
	s.grants(grantsOfRole(r))
}

func grantsOfRole(r *api.ACLRole) *grants {
	return &grants{policies: r.Policies, services: r.ServiceIdentities, nodes: r.NodeIdentities, templates: r.TemplatedPolicies}
}

func setRoleGrants(r *api.ACLRole, g *grants) {
	r.Policies, r.ServiceIdentities, r.NodeIdentities, r.TemplatedPolicies = g.policies, g.services, g.nodes, g.templates
}
