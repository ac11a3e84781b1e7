package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tokenCommand() *cli.Command {
	return &cli.Command{
		Name:    "token",
		Summary: "Manage ACL tokens",
		Details: "A token has a public accessor ID and a secret ID.",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster acl token list"},
			{Description: "Create a token for a service", Line: "muster acl token create -service-identity=web"},
		},
		Children: []*cli.Command{
			{
				Name:    "clone",
				Summary: "Create a new token with the same permissions",
				Examples: []cli.Example{
					{Description: "Clone a token for another host", Line: "muster acl token clone -accessor-id=2bd2 -description='web-2'"},
				},
				New: func() cli.Runner { return cli.WithClient(&cloneTokenRunner{}) },
			},
			createTokenCommand(),
			{
				Name:     "delete",
				Summary:  "Delete a token",
				Details:  "The token's permissions are revoked within a second.",
				Examples: []cli.Example{{Description: "Select by accessor ID prefix", Line: "muster acl token delete -accessor-id=2bd2"}},
				New:      func() cli.Runner { return cli.WithClient(&deleteTokenRunner{}) },
			},
			{
				Name:     "list",
				Summary:  "List all tokens",
				Examples: []cli.Example{{Description: "Print JSON", Line: "muster acl token list -format=json"}},
				New:      func() cli.Runner { return cli.WithClient(&listTokensRunner{}) },
			},
			{
				Name:    "read",
				Summary: "Show a token",
				Examples: []cli.Example{
					{Description: "Show the current token", Line: "muster acl token read -self"},
					{Description: "Show another token with the rules of its policies and roles", Line: "muster acl token read -accessor-id=2bd2 -expanded"},
				},
				New: func() cli.Runner { return &readTokenRunner{} },
			},
			updateTokenCommand(),
		},
	}
}

// tokenRef identifies a token by its accessor ID.
type tokenRef struct{ accessor string }

func (t *tokenRef) Define(flags *flag.FlagSet) {
	flags.StringVar(&t.accessor, "accessor-id", "", "The token's accessor `ID`, or a unique prefix.")
	flags.StringVar(&t.accessor, "id", "", "The token's accessor `ID`. Deprecated alias of -accessor-id.")
}

// find returns the full accessor ID.
func (t *tokenRef) find(client *api.Client, q *api.QueryOptions) (string, error) {
	if t.accessor == "" {
		return "", errors.New("-accessor-id is required")
	}
	list := idsOf(client.ACL().TokenList, q, func(t *api.ACLTokenListEntry) string { return t.AccessorID })
	stored, node := acl.SplitAccessor(strings.ToLower(t.accessor))
	if node == "" {
		return expandID("token", t.accessor, list)
	}
	join, err := expandID("token", stored, list)
	return join + "/" + node, err
}

type cloneTokenRunner struct {
	aclFlags
	token       tokenRef
	description string
}

func (r *cloneTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.token.Define(flags)
	flags.StringVar(&r.description, "description", "", "A description of the new token. Default: the description of the original token.")
}

func (r *cloneTokenRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	accessor, err := r.token.find(client, r.QueryOptions())
	if err != nil {
		return err
	}
	token, _, err := client.ACL().TokenClone(accessor, r.description, nil)
	if err != nil {
		return fmt.Errorf("cannot clone the token %s: %w", accessor, err)
	}
	return r.printToken(streams.Out, token)
}

type deleteTokenRunner struct {
	cli.Connection
	token tokenRef
}

func (r *deleteTokenRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.token.Define(flags)
}

func (r *deleteTokenRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	accessor, err := r.token.find(client, r.QueryOptions())
	if err != nil {
		return err
	}
	if _, err := client.ACL().TokenDelete(accessor, nil); err != nil {
		return fmt.Errorf("cannot delete the token %s: %w", accessor, err)
	}
	fmt.Fprintf(streams.Out, "Token %q deleted successfully\n", accessor)
	return nil
}

type listTokensRunner struct{ aclFlags }

func (r *listTokensRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	tokens, _, err := client.ACL().TokenList(r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the tokens: %w", err)
	}
	return r.print(streams.Out, tokens, func(s *printer) {
		for i, t := range tokens {
			if i > 0 {
				fmt.Fprintln(s.w)
			}
			s.token(&api.ACLToken{
				AccessorID: t.AccessorID, SecretID: t.SecretID, Description: t.Description, Local: t.Local,
				AuthMethod: t.AuthMethod, CreateTime: t.CreateTime, ExpirationTime: t.ExpirationTime,
				Hash: t.Hash, CreateIndex: t.CreateIndex, ModifyIndex: t.ModifyIndex,
				Policies: t.Policies, Roles: t.Roles, ServiceIdentities: t.ServiceIdentities,
				NodeIdentities: t.NodeIdentities, TemplatedPolicies: t.TemplatedPolicies,
			})
		}
	})
}

type readTokenRunner struct {
	aclFlags
	token          tokenRef
	self, expanded bool
}

func (r *readTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.token.Define(flags)
	flags.BoolVar(&r.self, "self", false, "Read the token that you run this command with.")
	flags.BoolVar(&r.expanded, "expanded", false, "Also show the rules of the token's policies and roles. Cannot be combined with -self.")
}

func (r *readTokenRunner) Run(streams cli.Streams, _ []string) error {
	if r.self && (r.token.accessor != "" || r.expanded) {
		return errors.New("-self cannot be combined with -accessor-id or -expanded")
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	if r.self {
		token, _, err := client.ACL().TokenReadSelf(r.QueryOptions())
		if err != nil {
			return fmt.Errorf("cannot read the current token: %w", err)
		}
		return r.printToken(streams.Out, token)
	}
	accessor, err := r.token.find(client, r.QueryOptions())
	if err != nil {
		return err
	}
	if r.expanded {
		token, _, err := client.ACL().TokenReadExpanded(accessor, r.QueryOptions())
		if err != nil {
			return fmt.Errorf("cannot read the token %s: %w", accessor, err)
		}
		return r.print(streams.Out, token, func(s *printer) { s.expandedToken(token) })
	}
	token, _, err := client.ACL().TokenRead(accessor, r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot read the token %s: %w", accessor, err)
	}
	return r.printToken(streams.Out, token)
}

func (f *aclFlags) printToken(w io.Writer, token *api.ACLToken) error {
	return f.print(w, token, func(s *printer) { s.token(token) })
}

func (s *printer) token(t *api.ACLToken) {
	s.line(tokenLabels, "AccessorID", t.AccessorID)
	s.line(tokenLabels, "SecretID", t.SecretID)
	s.line(tokenLabels, "Description", t.Description)
	s.line(tokenLabels, "Local", t.Local)
	if t.AuthMethod != "" {
		s.line(tokenLabels, "Auth Method", t.AuthMethod)
	}
	s.line(tokenLabels, "Create Time", t.CreateTime)
	if t.ExpirationTime != nil && !t.ExpirationTime.IsZero() {
		s.line(tokenLabels, "Expiration Time", *t.ExpirationTime)
	}
	s.metadata(tokenLabels, t.Hash, t.CreateIndex, t.ModifyIndex)
	s.grants(grantsOfToken(t))
}

// expandedToken prints a token with its roles and policies in full.
func (s *printer) expandedToken(t *api.ACLTokenExpanded) {
	s.token(&t.ACLToken)
	s.line(tokenLabels, "Resolved By", t.ResolvedByAgent)
	s.line(tokenLabels, "Default Policy", t.AgentACLDefaultPolicy)
	s.line(tokenLabels, "Down Policy", t.AgentACLDownPolicy)
	for _, r := range t.ExpandedRoles {
		fmt.Fprintln(s.w)
		s.section("Role " + r.Name).role(&r)
	}
	for _, p := range t.ExpandedPolicies {
		fmt.Fprintln(s.w)
		s.section("Policy " + p.Name).policy(&p)
	}
}

func grantsOfToken(t *api.ACLToken) *grants {
	return &grants{policies: t.Policies, roles: t.Roles, services: t.ServiceIdentities, nodes: t.NodeIdentities, templates: t.TemplatedPolicies}
}

func setTokenGrants(t *api.ACLToken, g *grants) {
	t.Policies, t.Roles, t.ServiceIdentities = g.policies, g.roles, g.services
	t.NodeIdentities, t.TemplatedPolicies = g.nodes, g.templates
}
