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
		Summary: "Say what who logs in may do",
		Examples: []cli.Example{
			{Description: "All of them", Line: "muster acl binding-rule list"},
			{Description: "Builds of the main branch may deploy", Line: "muster acl binding-rule create -method=ci -bind-type=role -bind-name=deploy -selector='value.branch == \"main\"'"},
		},
		Children: []*cli.Command{
			{
				Name:    "create",
				Summary: "Make a binding rule",
				Details: `Who logs in by the method, and is one that the selector is true for, gets a token
with what the rule binds to. Where the name has ${value.NAME}, what the method
knows of him is put in.`,
				Examples: []cli.Example{
					{Description: "Each builds its own project", Line: "muster acl binding-rule create -method=ci -bind-type=service -bind-name='${value.project}'"},
				},
				New: func() cli.Runner { return &createRuleRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Remove a binding rule; tokens that it gave stay",
				Examples: []cli.Example{{Description: "By the beginning of its ID", Line: "muster acl binding-rule delete -id=8fb7"}},
				New: func() cli.Runner {
					return &deleteRunner[api.ACLBindingRule]{
						one: ruleReference(), title: "Binding rule", id: func(r *api.ACLBindingRule) string { return r.ID }, remove: (*api.ACL).BindingRuleDelete,
					}
				},
			},
			{
				Name:     "list",
				Summary:  "List the binding rules, of one method or of all",
				Examples: []cli.Example{{Description: "Of one method", Line: "muster acl binding-rule list -method=ci"}},
				New:      func() cli.Runner { return &listRulesRunner{} },
			},
			{
				Name:     "read",
				Summary:  "Print one binding rule",
				Examples: []cli.Example{{Description: "By the beginning of its ID", Line: "muster acl binding-rule read -id=8fb7"}},
				New: func() cli.Runner {
					return &readRunner[api.ACLBindingRule]{one: ruleReference(), show: (*sheet).rule}
				},
			},
			{
				Name:     "update",
				Summary:  "Change a binding rule",
				Details:  "Only what a flag names is changed, unless -no-merge is given.",
				Examples: []cli.Example{{Description: "Another selector", Line: "muster acl binding-rule update -id=8fb7 -selector='value.branch == \"next\"'"}},
				New:      func() cli.Runner { return &updateRuleRunner{one: ruleReference()} },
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

// ruleFields describe a binding rule, except for its method.
type ruleFields struct {
	flags                                 *flag.FlagSet
	description, selector, kind, bindName string
	variables                             cli.ListFlag
}

func (f *ruleFields) Define(flags *flag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.description, "description", "", "What the rule is for, as `text`.")
	flags.StringVar(&f.selector, "selector", "", "The `expression` that must be true for who logs in. Default: everybody.")
	flags.StringVar(&f.kind, "bind-type", "", "The `type` of what the token gets: service, node, role, policy or templated-policy.")
	flags.StringVar(&f.bindName, "bind-name", "", "Its `name`, in which ${value.NAME} is replaced.")
	flags.Var(&f.variables, "bind-vars", "A variable of the templated policy, as `name:value`, in which ${value.NAME} is replaced.")
}

// change sets the fields of a rule that flags name, or all.
func (f *ruleFields) change(rule *api.ACLBindingRule, all bool) error {
	given := func(name string) bool { return all || isSet(f.flags, name) }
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
	flags.StringVar(&r.method, "method", "", "The `name` of the auth method that the rule is for.")
}

func (r *createRuleRunner) Run(streams cli.Streams, _ []string) error {
	if r.method == "" || r.fields.kind == "" || r.fields.bindName == "" {
		return errors.New("-method, -bind-type and -bind-name must say who gets what")
	}
	rule := &api.ACLBindingRule{AuthMethod: r.method}
	if err := r.fields.change(rule, true); err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if rule, _, err = client.ACL().BindingRuleCreate(rule, nil); err != nil {
		return fmt.Errorf("cannot make the binding rule: %w", err)
	}
	return r.print(streams.Out, rule, func(s *sheet) { s.rule(rule) })
}

type listRulesRunner struct {
	aclFlags
	method string
}

func (r *listRulesRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	flags.StringVar(&r.method, "method", "", "Only those of the auth method of this `name`.")
}

func (r *listRulesRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	rules, _, err := client.ACL().BindingRuleList(r.method, r.connection.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the binding rules: %w", err)
	}
	return r.print(streams.Out, rules, func(s *sheet) {
		for _, rule := range rules {
			s.below(rule.ID).ruleFields(rule)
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
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace everything but ID and method, also by nothing.")
}

func (r *updateRuleRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	rule, err := r.one.read(client, r.connection.QueryOptions())
	if err != nil {
		return err
	}
	if err := r.fields.change(rule, r.noMerge); err != nil {
		return err
	}
	id := rule.ID
	if rule, _, err = client.ACL().BindingRuleUpdate(rule, nil); err != nil {
		return fmt.Errorf("cannot change the binding rule %s: %w", id, err)
	}
	return r.print(streams.Out, rule, func(s *sheet) { s.rule(rule) })
}

func (s *sheet) rule(r *api.ACLBindingRule) {
	s.line(otherLabels, "ID", r.ID)
	s.ruleFields(r)
}

func (s *sheet) ruleFields(r *api.ACLBindingRule) {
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
