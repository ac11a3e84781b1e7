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
		Summary: "Look after policies, which are rules with a name",
		Examples: []cli.Example{
			{Description: "All of them", Line: "muster acl policy list"},
			{Description: "Who may change keys below app/", Line: `muster acl policy create -name=app -rules='key_prefix "app/" { policy = "write" }'`},
		},
		Children: []*cli.Command{
			{
				Name:     "create",
				Summary:  "Make a policy",
				Examples: []cli.Example{{Description: "Rules in a file", Line: "muster acl policy create -name=web -rules=@web.hcl"}},
				New:      func() cli.Runner { return &createPolicyRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Remove a policy, also from the tokens and roles that have it",
				Examples: []cli.Example{{Description: "By its name", Line: "muster acl policy delete -name=web"}},
				New: func() cli.Runner {
					return &deleteRunner[api.ACLPolicy]{
						one: policyReference(), title: "Policy", id: func(p *api.ACLPolicy) string { return p.ID }, remove: (*api.ACL).PolicyDelete,
					}
				},
			},
			{
				Name:     "list",
				Summary:  "List all policies, without their rules",
				Examples: []cli.Example{{Description: "All of them", Line: "muster acl policy list"}},
				New: func() cli.Runner {
					return &listRunner[*api.ACLPolicyListEntry]{
						kinds: "policies", list: (*api.ACL).PolicyList,
						title: func(p *api.ACLPolicyListEntry) string { return p.Name }, show: (*sheet).policyEntry,
					}
				},
			},
			{
				Name:     "read",
				Summary:  "Print one policy with its rules",
				Examples: []cli.Example{{Description: "By its name", Line: "muster acl policy read -name=web"}},
				New: func() cli.Runner {
					return &readRunner[api.ACLPolicy]{one: policyReference(), show: (*sheet).policy, warnings: policyWarnings}
				},
			},
			{
				Name:    "update",
				Summary: "Change a policy",
				Details: "Only what a flag names is changed, unless -no-merge is given.",
				Examples: []cli.Example{
					{Description: "Other rules", Line: "muster acl policy update -name=web -rules=@web.hcl"},
					{Description: "Another name", Line: "muster acl policy update -id=35b8 -name=frontend"},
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

// policyFields describe a policy, except for its name.
type policyFields struct {
	description, rules string
	datacenters        cli.ListFlag
}

func (p *policyFields) Define(flags *flag.FlagSet) {
	flags.StringVar(&p.description, "description", "", "What the policy is for, as `text`.")
	flags.StringVar(&p.rules, "rules", "", "The `rules`; @FILE and - are read.")
	flags.Var(&p.datacenters, "valid-datacenter", "The `name` of a datacenter where the policy counts; may be repeated. Default: everywhere.")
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
		return errors.New("-name must name the policy")
	}
	rules, err := readText(r.fields.rules, streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	policy, _, err := client.ACL().PolicyCreate(&api.ACLPolicy{
		Name: r.name, Description: r.fields.description, Rules: string(rules), Datacenters: r.fields.datacenters,
	}, nil)
	if err != nil {
		return fmt.Errorf("cannot make the policy %q: %w", r.name, err)
	}
	printWarnings(streams, policyWarnings(policy))
	return r.print(streams.Out, policy, func(s *sheet) { s.policy(policy) })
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
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace everything but ID and name, also by nothing.")
}

func (r *updatePolicyRunner) Run(streams cli.Streams, _ []string) error {
	rules, err := readText(r.fields.rules, streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	policy, err := r.one.read(client, r.connection.QueryOptions())
	if err != nil {
		return err
	}
	given := func(name string) bool { return r.noMerge || isSet(r.flags, name) }
	setIf(r.one.name != "", &policy.Name, r.one.name)
	setIf(given("description"), &policy.Description, r.fields.description)
	setIf(given("rules"), &policy.Rules, string(rules))
	setIf(given("valid-datacenter"), &policy.Datacenters, []string(r.fields.datacenters))
	id := policy.ID
	if policy, _, err = client.ACL().PolicyUpdate(policy, nil); err != nil {
		return fmt.Errorf("cannot change the policy %s: %w", id, err)
	}
	printWarnings(streams, policyWarnings(policy))
	return r.print(streams.Out, policy, func(s *sheet) { s.policy(policy) })
}

func (s *sheet) policyEntry(p *api.ACLPolicyListEntry) {
	s.line(otherLabels, "ID", p.ID)
	s.line(otherLabels, "Description", p.Description)
	s.line(otherLabels, "Datacenters", strings.Join(p.Datacenters, ", "))
	s.metadata(otherLabels, p.Hash, p.CreateIndex, p.ModifyIndex)
}

func (s *sheet) policy(p *api.ACLPolicy) {
	s.line(otherLabels, "ID", p.ID)
	s.line(otherLabels, "Name", p.Name)
	s.line(otherLabels, "Description", p.Description)
	s.line(otherLabels, "Datacenters", strings.Join(p.Datacenters, ", "))
	s.metadata(otherLabels, p.Hash, p.CreateIndex, p.ModifyIndex)
	s.text("Rules", p.Rules)
}
