package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func templatedPolicyCommand() *cli.Command {
	return &cli.Command{
		Name:     "templated-policy",
		Summary:  "List and preview ACL templated policies",
		Examples: []cli.Example{{Description: "Print the full list", Line: "muster acl templated-policy list"}},
		Children: []*cli.Command{
			{
				Name:     "list",
				Summary:  "List the names of all templated policies",
				Examples: []cli.Example{{Description: "Print the full list", Line: "muster acl templated-policy list"}},
				New:      func() cli.Runner { return cli.WithClient(&listTemplatesRunner{}) },
			},
			{
				Name:     "preview",
				Summary:  "Render a templated policy",
				Examples: []cli.Example{{Description: "Render the policy for a service", Line: "muster acl templated-policy preview -name=builtin/service -var=name:web"}},
				New:      func() cli.Runner { return &previewTemplateRunner{} },
			},
			{
				Name:     "read",
				Summary:  "Show a templated policy and its variables",
				Examples: []cli.Example{{Description: "Show the service template", Line: "muster acl templated-policy read -name=builtin/service"}},
				New:      func() cli.Runner { return &readTemplateRunner{} },
			},
		},
	}
}

type listTemplatesRunner struct{ aclFlags }

func (r *listTemplatesRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	templates, _, err := client.ACL().TemplatedPolicyList(r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the templated policies: %w", err)
	}
	return r.print(streams.Out, templates, func(s *printer) {
		for _, name := range slices.Sorted(maps.Keys(templates)) {
			fmt.Fprintln(s.w, cli.Printable(name))
		}
	})
}

type readTemplateRunner struct {
	aclFlags
	name string
}

func (r *readTemplateRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	flags.StringVar(&r.name, "name", "", "The `name` of the templated policy.")
}

func (r *readTemplateRunner) Run(streams cli.Streams, _ []string) error {
	if r.name == "" {
		return errors.New("-name is required")
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	template, _, err := client.ACL().TemplatedPolicyReadByName(r.name, r.QueryOptions())
	if err == nil && template == nil {
		err = errors.New("not found")
	}
	if err != nil {
		return fmt.Errorf("cannot read the templated policy %q: %w", r.name, err)
	}
	return r.print(streams.Out, template, func(s *printer) {
		variables := "none"
		if strings.Contains(strings.ToLower(template.Schema), `"name"`) {
			variables = "name"
		}
		s.line(otherLabels, "Name", template.TemplateName)
		s.line(otherLabels, "Description", template.Description)
		s.line(otherLabels, "Variables", variables)
		s.text("Rules", template.Template)
	})
}

type previewTemplateRunner struct {
	aclFlags
	name, file string
	variables  cli.ListFlag
}

func (r *previewTemplateRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	flags.StringVar(&r.name, "name", "", "The `name` of the templated policy.")
	flags.StringVar(&r.file, "file", "", "An HCL or JSON `file` with one templated policy and its variables, instead of -name.")
	flags.Var(&r.variables, "var", "A variable, as `name:value`.")
}

func (r *previewTemplateRunner) Run(streams cli.Streams, _ []string) error {
	given := grantFlags{variables: r.variables}
	if r.name != "" {
		given.template = cli.ListFlag{r.name}
	}
	if r.file != "" {
		given.templateFile = cli.ListFlag{r.file}
	}
	templates, err := given.readTemplates(streams.In)
	switch {
	case err != nil:
		return err
	case len(templates) != 1:
		return errors.New("specify exactly one templated policy with -name or -file")
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	template := templates[0]
	if template.TemplateVariables == nil {
		template.TemplateVariables = &api.ACLTemplatedPolicyVariables{}
	}
	policy, _, err := client.ACL().TemplatedPolicyPreview(template, nil)
	if err != nil {
		return fmt.Errorf("cannot render the templated policy %q: %w", template.TemplateName, err)
	}
	return r.print(streams.Out, policy, func(s *printer) { s.policy(policy) })
}

// templateVariables parses templated policy variables. The only variable is name.
func templateVariables(given cli.ListFlag) (*api.ACLTemplatedPolicyVariables, error) {
	var out *api.ACLTemplatedPolicyVariables
	for _, text := range given {
		name, value, ok := strings.Cut(text, ":")
		if !ok {
			name, value, ok = strings.Cut(text, "=")
		}
		switch {
		case !ok:
			return nil, fmt.Errorf("the variable %q is not of the form name:value", text)
		case !strings.EqualFold(name, "name"):
			return nil, fmt.Errorf("unknown variable %q: templated policies support only name", name)
		}
		out = &api.ACLTemplatedPolicyVariables{Name: value}
	}
	return out, nil
}

// readTemplateFile reads blocks such as
//
//	TemplatedPolicy "builtin/service" { Name = "web" }
func readTemplateFile(path string, stdin io.Reader) ([]*api.ACLTemplatedPolicy, error) {
	if path != "-" {
		path = "@" + path
	}
	text, err := cli.ReadText(path, stdin)
	if err != nil {
		return nil, err
	}
	found, err := acl.ParseTemplated(string(text))
	if err != nil {
		return nil, err
	}
	out := []*api.ACLTemplatedPolicy{}
	for _, t := range found {
		template := &api.ACLTemplatedPolicy{TemplateName: t.Template}
		if t.Name != "" {
			template.TemplateVariables = &api.ACLTemplatedPolicyVariables{Name: t.Name}
		}
		out = append(out, template)
	}
	return out, nil
}
