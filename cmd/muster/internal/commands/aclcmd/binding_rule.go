package aclcmd

import (
	"errors"
	"flag"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func bindingRuleCommand() *cli.Command {
	return &cli.Command{
		Name:    "binding-rule",
		Summary: "Manage ACL binding rules",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster acl binding-rule list"},
			{Description: "Grant the deploy role to builds of the main branch", Line: "muster acl binding-rule create -method=ci -bind-type=role -bind-name=deploy -selector='value.branch == \"main\"'"},
		},
		Children: []*cli.Command{
			{
				Name:    "create",
				Summary: "Create a binding rule",
				Details: `A binding rule grants a role, policy or identity to the tokens that an auth method
creates. The rule applies to each login that matches -selector. In -bind-name,
${value.NAME} is replaced with the attribute NAME that the auth method verified, such as
a claim of a JWT.`,
				Examples: []cli.Example{
					{Description: "Grant each project its own service identity", Line: "muster acl binding-rule create -method=ci -bind-type=service -bind-name='${value.project}'"},
				},
				New: func() cli.Runner { return &createRuleRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Delete a binding rule, keeping existing tokens",
				Examples: []cli.Example{{Description: "Select by ID prefix", Line: "muster acl binding-rule delete -id=8fb7"}},
				New: func() cli.Runner {
					return cli.WithClient(&deleteRunner[api.ACLBindingRule]{
						one: ruleReference(), title: "Binding rule", id: func(r *api.ACLBindingRule) string { return r.ID }, remove: (*api.ACL).BindingRuleDelete,
					})
				},
			},
			{
				Name:     "list",
				Summary:  "List binding rules",
				Examples: []cli.Example{{Description: "List the rules of one auth method", Line: "muster acl binding-rule list -method=ci"}},
				New:      func() cli.Runner { return cli.WithClient(&listRulesRunner{}) },
			},
			{
				Name:     "read",
				Summary:  "Show a binding rule",
				Examples: []cli.Example{{Description: "Select by ID prefix", Line: "muster acl binding-rule read -id=8fb7"}},
				New: func() cli.Runner {
					return cli.WithClient(&readRunner[api.ACLBindingRule]{one: ruleReference(), show: (*printer).rule})
				},
			},
			{
				Name:     "update",
				Summary:  "Update a binding rule",
				Details:  "Changes only the specified fields, unless -no-merge is set.",
				Examples: []cli.Example{{Description: "Replace the selector", Line: "muster acl binding-rule update -id=8fb7 -selector='value.branch == \"next\"'"}},
				New:      func() cli.Runner { return cli.WithClient(&updateRuleRunner{one: ruleReference()}) },
			},
		},
	}
}

func ruleReference() *reference[api.ACLBindingRule] {
	return &reference[api.ACLBindingRule]{kind: "binding rule", byID: (*api.ACL).BindingRuleRead, ids: ruleIDs}
}

func ruleIDs(acl *api.ACL, q *api.QueryOptions) func() ([]string, error) {
	all := func(q *api.QueryOptions) ([]*api.ACLBindingRule, *api.QueryMeta, error) {
		return acl.BindingRuleList("", q)
	}
	return idsOf(all, q, func(r *api.ACLBindingRule) string { return r.ID })
}

// ruleFields holds the flags that set a binding rule's fields, other than its auth method.
type ruleFields struct {
	flags                                 *flag.FlagSet
	description, selector, kind, bindName string
	variables                             cli.ListFlag
}

func (f *ruleFields) Define(flags *flag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.description, "description", "", "A description of the binding rule.")
	flags.StringVar(&f.selector, "selector", "", "An `expression` that the login's identity must match. By default, all logins match.")
	flags.StringVar(&f.kind, "bind-type", "", "The `type` of binding: service, node, role, policy or templated-policy.")
	flags.StringVar(&f.bindName, "bind-name", "", "The `name` of the role, policy or identity to grant. May contain ${value.NAME}.")
	flags.Var(&f.variables, "bind-vars", "A templated policy variable, as `name:value`. May contain ${value.NAME}.")
}

// change copies into rule the values of the flags that were given on the command line. If all is
// true, it also resets the fields whose flags were omitted.
func (f *ruleFields) change(rule *api.ACLBindingRule, all bool) error {
	given := func(name string) bool { return all || cli.IsSet(f.flags, name) }
	setIf(given("description"), &rule.Description, f.description)
	setIf(given("selector"), &rule.Selector, f.selector)
	setIf(given("bind-type"), &rule.BindType, api.BindingRuleBindType(f.kind))
	setIf(given("bind-name"), &rule.BindName, f.bindName)
	variables, err := templateVariables(f.variables)
	setIf(given("bind-vars"), &rule.BindVars, variables)
	return err
}

type createRuleRunner struct {
	aclFlags
	fields ruleFields
	method string
}

func (r *createRuleRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.fields.Define(flags)
	flags.StringVar(&r.method, "method", "", "The `name` of the rule's auth method.")
}

func (r *createRuleRunner) Run(streams cli.Streams, _ []string) error {
	if r.method == "" || r.fields.kind == "" || r.fields.bindName == "" {
		return errors.New("-method, -bind-type and -bind-name are required")
	}
	rule := &api.ACLBindingRule{AuthMethod: r.method}
	if err := r.fields.change(rule, true); err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	if rule, _, err = client.ACL().BindingRuleCreate(rule, nil); err != nil {
		return fmt.Errorf("cannot create the binding rule: %w", err)
	}
	return r.print(streams.Out, rule, func(s *printer) { s.rule(rule) })
}

type listRulesRunner struct {
	aclFlags
	method string
}

func (r *listRulesRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	flags.StringVar(&r.method, "method", "", "List only the rules of the auth method with this `name`.")
}

func (r *listRulesRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	rules, _, err := client.ACL().BindingRuleList(r.method, r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the binding rules: %w", err)
	}
	return r.print(streams.Out, rules, func(s *printer) {
		for _, rule := range rules {
			s.section(rule.ID).ruleFields(rule)
		}
	})
}

type updateRuleRunner struct {
	aclFlags
	one     *reference[api.ACLBindingRule]
	fields  ruleFields
	noMerge bool
}

func (r *updateRuleRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.one.Define(flags)
	r.fields.Define(flags)
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace all fields except the ID and auth method, clearing those not specified.")
}

func (r *updateRuleRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	rule, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	if err := r.fields.change(rule, r.noMerge); err != nil {
		return err
	}
	id := rule.ID
	if rule, _, err = client.ACL().BindingRuleUpdate(rule, nil); err != nil {
		return fmt.Errorf("cannot update the binding rule %s: %w", id, err)
	}
	return r.print(streams.Out, rule, func(s *printer) { s.rule(rule) })
}

func (s *printer) rule(r *api.ACLBindingRule) {
	s.line(otherLabels, "ID", r.ID)
	s.ruleFields(r)
}

func (s *printer) ruleFields(r *api.ACLBindingRule) {
	s.line(otherLabels, "AuthMethod", r.AuthMethod)
	s.line(otherLabels, "Description", r.Description)
	s.line(otherLabels, "BindType", r.BindType)
	s.line(otherLabels, "BindName", r.BindName)
	if r.BindVars != nil {
		s.line(otherLabels, "BindVars", "Name: "+r.BindVars.Name)
	}
	s.line(otherLabels, "Selector", r.Selector)
	s.metadata(otherLabels, nil, r.CreateIndex, r.ModifyIndex)
}
