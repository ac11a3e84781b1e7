package aclcmd

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/jsonfault"
)

func authMethodCommand() *cli.Command {
	return &cli.Command{
		Name:    "auth-method",
		Summary: "Manage ACL auth methods",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster acl auth-method list"},
			{Description: "Allow logins with a JWT from the CI system", Line: "muster acl auth-method create -name=ci -type=jwt -max-token-ttl=1h -config=@ci.json"},
		},
		Children: []*cli.Command{
			{
				Name:    "create",
				Summary: "Create an auth method",
				Details: "The fields of -config depend on the type; see docs/operations/access-control.md.",
				Examples: []cli.Example{
					{Description: "Create a JWT auth method", Line: "muster acl auth-method create -name=ci -type=jwt -max-token-ttl=1h -config=@ci.json"},
				},
				New: func() cli.Runner { return &createMethodRunner{} },
			},
			{
				Name:     "delete",
				Summary:  "Delete an auth method with its binding rules and tokens",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl auth-method delete -name=ci"}},
				New: func() cli.Runner {
					return cli.WithClient(&deleteRunner[api.ACLAuthMethod]{
						one: methodReference(), title: "Auth method", id: func(m *api.ACLAuthMethod) string { return m.Name }, remove: (*api.ACL).AuthMethodDelete,
					})
				},
			},
			{
				Name:     "list",
				Summary:  "List all auth methods, without their configuration",
				Examples: []cli.Example{{Description: "Print the full list", Line: "muster acl auth-method list"}},
				New: func() cli.Runner {
					return cli.WithClient(&listRunner[*api.ACLAuthMethodListEntry]{
						kinds: "auth methods", list: (*api.ACL).AuthMethodList,
						title: func(m *api.ACLAuthMethodListEntry) string { return m.Name }, show: (*printer).methodEntry,
					})
				},
			},
			{
				Name:     "read",
				Summary:  "Show an auth method",
				Examples: []cli.Example{{Description: "Select by name", Line: "muster acl auth-method read -name=ci"}},
				New: func() cli.Runner {
					return cli.WithClient(&readRunner[api.ACLAuthMethod]{one: methodReference(), show: (*printer).method})
				},
			},
			{
				Name:     "update",
				Summary:  "Update an auth method",
				Details:  "Changes only the specified fields, unless -no-merge is set.",
				Examples: []cli.Example{{Description: "Replace the configuration", Line: "muster acl auth-method update -name=ci -config=@ci.json"}},
				New:      func() cli.Runner { return cli.WithClient(&updateMethodRunner{one: methodReference()}) },
			},
		},
	}
}

func methodReference() *reference[api.ACLAuthMethod] {
	return &reference[api.ACLAuthMethod]{kind: "auth method", byName: (*api.ACL).AuthMethodRead}
}

// methodFields holds the flags that set an auth method's fields, other than its name and type.
type methodFields struct {
	flags                         *flag.FlagSet
	displayName, description      string
	ttl                           time.Duration
	locality, config              string
	kubeHost, kubeCA, kubeAccount string
}

func (m *methodFields) Define(flags *flag.FlagSet) {
	m.flags = flags
	flags.StringVar(&m.displayName, "display-name", "", "A human-readable `name`.")
	flags.StringVar(&m.description, "description", "", "A description of the auth method.")
	flags.DurationVar(&m.ttl, "max-token-ttl", 0, "The TTL of tokens created by this auth method. By default, they do not expire.")
	flags.StringVar(&m.locality, "token-locality", "", "The `locality` of created tokens: local (valid in this datacenter) or global.")
	flags.StringVar(&m.config, "config", "", "The configuration as `JSON`, @FILE to read a file, or - for standard input.")
	flags.StringVar(&m.kubeHost, "kubernetes-host", "", "The `address` of the Kubernetes API server.")
	flags.StringVar(&m.kubeCA, "kubernetes-ca-cert", "", "The CA certificate of the Kubernetes API server as `PEM`, @FILE, or - for standard input.")
	flags.StringVar(&m.kubeAccount, "kubernetes-service-account-jwt", "", "The service account `JWT` for the Kubernetes API server, @FILE, or - for standard input.")
}

// change copies into method the values of the flags that were given on the command line. If all is
// true, it also resets the fields whose flags were omitted.
func (m *methodFields) change(method *api.ACLAuthMethod, all bool, stdin io.Reader) error {
	given := func(name string) bool { return all || cli.IsSet(m.flags, name) }
	setIf(given("display-name"), &method.DisplayName, m.displayName)
	setIf(given("description"), &method.Description, m.description)
	setIf(given("max-token-ttl"), &method.MaxTokenTTL, m.ttl)
	setIf(given("token-locality"), &method.TokenLocality, m.locality)
	if given("config") {
		method.Config = nil
		text, err := cli.ReadText(m.config, stdin)
		if err != nil {
			return err
		}
		if len(text) > 0 {
			if err := json.Unmarshal(text, &method.Config); err != nil {
				return fmt.Errorf("-config must be a JSON object: %w", jsonfault.Explain(err, text))
			}
		}
	}
	for _, f := range []struct{ flag, key, value string }{
		{"kubernetes-host", "Host", m.kubeHost},
		{"kubernetes-ca-cert", "CACert", m.kubeCA},
		{"kubernetes-service-account-jwt", "ServiceAccountJWT", m.kubeAccount},
	} {
		if !cli.IsSet(m.flags, f.flag) {
			continue
		}
		text, err := cli.ReadText(f.value, stdin)
		if err != nil {
			return err
		}
		if method.Config == nil {
			method.Config = map[string]any{}
		}
		method.Config[f.key] = string(text)
	}
	return nil
}

type createMethodRunner struct {
	aclFlags
	fields     methodFields
	name, kind string
}

func (r *createMethodRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.fields.Define(flags)
	flags.StringVar(&r.name, "name", "", "The `name` of the auth method.")
	flags.StringVar(&r.kind, "type", "", "The `type` of the auth method: jwt or kubernetes.")
}

func (r *createMethodRunner) Run(streams cli.Streams, _ []string) error {
	if r.name == "" || r.kind == "" {
		return errors.New("-name and -type are required")
	}
	method := &api.ACLAuthMethod{Name: r.name, Type: r.kind}
	if err := r.fields.change(method, true, streams.In); err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	if method, _, err = client.ACL().AuthMethodCreate(method, nil); err != nil {
		return fmt.Errorf("cannot create the auth method %q: %w", r.name, err)
	}
	printWarnings(streams, methodWarnings(method))
	return r.print(streams.Out, method, func(s *printer) { s.method(method) })
}

type updateMethodRunner struct {
	aclFlags
	one     *reference[api.ACLAuthMethod]
	fields  methodFields
	noMerge bool
}

func (r *updateMethodRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.one.Define(flags)
	r.fields.Define(flags)
	flags.BoolVar(&r.noMerge, "no-merge", false, "Replace all fields except the name and type, clearing those not specified.")
}

func (r *updateMethodRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	method, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	if err := r.fields.change(method, r.noMerge, streams.In); err != nil {
		return err
	}
	if method, _, err = client.ACL().AuthMethodUpdate(method, nil); err != nil {
		return fmt.Errorf("cannot update the auth method %q: %w", r.one.name, err)
	}
	printWarnings(streams, methodWarnings(method))
	return r.print(streams.Out, method, func(s *printer) { s.method(method) })
}

func (s *printer) methodEntry(m *api.ACLAuthMethodListEntry) {
	s.line(otherLabels, "Type", m.Type)
	s.line(otherLabels, "Description", m.Description)
	s.metadata(otherLabels, nil, m.CreateIndex, m.ModifyIndex)
}

func (s *printer) method(m *api.ACLAuthMethod) {
	s.line(otherLabels, "Name", m.Name)
	s.line(otherLabels, "Type", m.Type)
	if m.DisplayName != "" {
		s.line(otherLabels, "DisplayName", m.DisplayName)
	}
	s.line(otherLabels, "Description", m.Description)
	if m.MaxTokenTTL > 0 {
		s.line(otherLabels, "MaxTokenTTL", m.MaxTokenTTL)
	}
	if m.TokenLocality != "" {
		s.line(otherLabels, "TokenLocality", m.TokenLocality)
	}
	s.metadata(otherLabels, nil, m.CreateIndex, m.ModifyIndex)
	config, err := json.MarshalIndent(m.Config, "", "  ")
	if err != nil {
		config = []byte(err.Error())
	}
	s.text("Config", string(config))
}

func methodWarnings(m *api.ACLAuthMethod) []string {
	config, _ := json.Marshal(m.Config) // cannot fail: Config was decoded from JSON
	return (&acl.AuthMethod{Type: m.Type, Config: string(config)}).Warnings()
}
