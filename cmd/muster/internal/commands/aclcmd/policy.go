package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func policyCommand() *cli.Command {
	return &cli.Command{
		Name:    "policy",
		Summary: "Manage ACL policies",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster acl policy list"},
			{Description: "Allow writes to keys under app/", Line: `muster acl policy create -name=app -rules='key_prefix "app/" { policy = "write" }'`},
		},
		Children: []*cli.Command{
			applyPolicyCommand(),
			{
				Name:     "create",
				Summary:  "Create a policy",
				Examples: []cli.Example{{Description: "Read the rules from a file", Line: "muster acl policy create -name=web -rules=@web.hcl"}},
				New:      func() cli.Runner { return &createPolicyRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Delete a policy and unlink it from tokens and roles",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl policy delete -name=web"}},
				New: func() cli.Runner {
					return cli.WithClient(&deleteRunner[api.ACLPolicy]{
						one: policyReference(), title: "Policy", id: func(p *api.ACLPolicy) string { return p.ID }, remove: (*api.ACL).PolicyDelete,
					})
				},
			},
			{
				Name:     "list",
				Summary:  "List all policies, without their rules",
				Examples: []cli.Example{{Description: "Print the full list", Line: "muster acl policy list"}},
				New: func() cli.Runner {
					return cli.WithClient(&listRunner[*api.ACLPolicyListEntry]{
						kinds: "policies", list: (*api.ACL).PolicyList,
						title: func(p *api.ACLPolicyListEntry) string { return p.Name }, show: (*printer).policyEntry,
					})
				},
			},
			{
				Name:     "read",
				Summary:  "Show a policy and its rules",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl policy read -name=web"}},
				New: func() cli.Runner {
					return cli.WithClient(&readRunner[api.ACLPolicy]{one: policyReference(), show: (*printer).policy, warnings: policyWarnings})
				},
			},
			{
				Name:    "update",
				Summary: "Update a policy",
				Details: "Changes only the specified fields, unless -no-merge is set.",
				Examples: []cli.Example{
					{Description: "Replace the rules", Line: "muster acl policy update -name=web -rules=@web.hcl"},
					{Description: "Rename the policy", Line: "muster acl policy update -id=35b8 -name=frontend"},
				},
				New: func() cli.Runner { return &updatePolicyRunner{one: policyReference()} },
			},
		},
	}
}

func policyReference() *reference[api.ACLPolicy] {
	return &reference[api.ACLPolicy]{kind: "policy", byID: (*api.ACL).PolicyRead, byName: (*api.ACL).PolicyReadByName, ids: policyIDs}
}

func policyIDs(acl *api.ACL, q *api.QueryOptions) func() ([]string, error) {
	return idsOf(acl.PolicyList, q, func(p *api.ACLPolicyListEntry) string { return p.ID })
}

// policyFields holds the flags that set a policy's fields, other than its name.
type policyFields struct {
	description, rules string
	datacenters        cli.ListFlag
}

func (p *policyFields) Define(flags *flag.FlagSet) {
	flags.StringVar(&p.description, "description", "", "A description of the policy.")
	flags.StringVar(&p.rules, "rules", "", "The `rules` in HCL or JSON, @FILE to read a file, or - for standard input.")
	flags.Var(&p.datacenters, "valid-datacenter", "The `name` of a datacenter in which the policy applies. May be repeated. Default: all datacenters.")
}

type createPolicyRunner struct {
	aclFlags
	fields policyFields
	name   string
}

func (r *createPolicyRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.fields.Define(flags)
	flags.StringVar(&r.name, "name", "", "The `name` of the policy.")
}

func (r *createPolicyRunner) Run(streams cli.Streams, _ []string) error {
	if r.name == "" {
		return errors.New("-name is required")
	}
	rules, err := cli.ReadText(r.fields.rules, streams.In)
	if err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	policy, _, err := client.ACL().PolicyCreate(&api.ACLPolicy{
		Name: r.name, Description: r.fields.description, Rules: string(rules), Datacenters: r.fields.datacenters,
	}, nil)
	if err != nil {
		return fmt.Errorf("cannot create the policy %q: %w", r.name, err)
	}
	printWarnings(streams, policyWarnings(policy))
	return r.print(streams.Out, policy, func(s *printer) { s.policy(policy) })
}

func policyWarnings(p *api.ACLPolicy) []string { return acl.Warnings(p.Rules) }

type updatePolicyRunner struct {
	aclFlags
	one     *reference[api.ACLPolicy]
	fields  policyFields
	flags   *flag.FlagSet
	noMerge bool
}

func (r *updatePolicyRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.one.Define(flags)
	r.fields.Define(flags)
	r.flags = flags
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace all fields except the ID and name, clearing those not specified.")
}

func (r *updatePolicyRunner) Run(streams cli.Streams, _ []string) error {
	rules, err := cli.ReadText(r.fields.rules, streams.In)
	if err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	policy, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	given := func(name string) bool { return r.noMerge || cli.IsSet(r.flags, name) }
	setIf(r.one.name != "", &policy.Name, r.one.name)
	setIf(given("description"), &policy.Description, r.fields.description)
	setIf(given("rules"), &policy.Rules, string(rules))
	setIf(given("valid-datacenter"), &policy.Datacenters, []string(r.fields.datacenters))
	id := policy.ID
	streams.Caution(lockoutWarning(client, policy, false))
	if policy, _, err = client.ACL().PolicyUpdate(policy, nil); err != nil {
		return fmt.Errorf("cannot update the policy %s: %w", id, err)
	}
	printWarnings(streams, policyWarnings(policy))
	return r.print(streams.Out, policy, func(s *printer) { s.policy(policy) })
}

func (s *printer) policyEntry(p *api.ACLPolicyListEntry) {
	s.line(otherLabels, "ID", p.ID)
	s.line(otherLabels, "Description", p.Description)
	s.line(otherLabels, "Datacenters", strings.Join(p.Datacenters, ", "))
	s.metadata(otherLabels, p.Hash, p.CreateIndex, p.ModifyIndex)
}

func (s *printer) policy(p *api.ACLPolicy) {
	s.line(otherLabels, "ID", p.ID)
	s.line(otherLabels, "Name", p.Name)
	s.line(otherLabels, "Description", p.Description)
	s.line(otherLabels, "Datacenters", strings.Join(p.Datacenters, ", "))
	s.metadata(otherLabels, p.Hash, p.CreateIndex, p.ModifyIndex)
	s.text("Rules", p.Rules)
}
