package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tokenCommand() *cli.Command {
	return &cli.Command{
		Name:    "token",
		Summary: "Look after tokens, which clients prove their identity with",
		Details: "A token has an accessor, which is its public ID, and a secret.",
		Examples: []cli.Example{
			{Description: "All of them", Line: "muster acl token list"},
			{Description: "One for an instance of a service", Line: "muster acl token create -service-identity=web"},
		},
		Children: []*cli.Command{
			{
				Name:    "clone",
				Summary: "Make another token with the same permissions",
				Examples: []cli.Example{
					{Description: "For the next machine", Line: "muster acl token clone -accessor-id=2bd2 -description='web-2'"},
				},
				New: func() cli.Runner { return &cloneTokenRunner{} },
			},
			createTokenCommand(),
			{
				Name:     "delete",
				Summary:  "Remove a token",
				Details:  "Whoever uses it has no more than anonymous requests have, within a second.",
				Examples: []cli.Example{{Description: "By the beginning of its accessor", Line: "muster acl token delete -accessor-id=2bd2"}},
				New:      func() cli.Runner { return &deleteTokenRunner{} },
			},
			{
				Name:     "list",
				Summary:  "List all tokens",
				Examples: []cli.Example{{Description: "For programs", Line: "muster acl token list -format=json"}},
				New:      func() cli.Runner { return &listTokensRunner{} },
			},
			{
				Name:    "read",
				Summary: "Print one token",
				Examples: []cli.Example{
					{Description: "The one in use", Line: "muster acl token read -self"},
					{Description: "Another, with the rules that it has by its policies and roles", Line: "muster acl token read -accessor-id=2bd2 -expanded"},
				},
				New: func() cli.Runner { return &readTokenRunner{} },
			},
			updateTokenCommand(),
		},
	}
}

// tokenRef names a token by its accessor.
type tokenRef struct{ accessor string }

func (t *tokenRef) Define(flags *flag.FlagSet) {
	flags.StringVar(&t.accessor, "accessor-id", "", "The `accessor` of the token, or the beginning of it.")
	flags.StringVar(&t.accessor, "id", "", "An older name of -accessor-id, for an `accessor`.")
}

// find returns the whole accessor.
func (t *tokenRef) find(client *api.Client, q *api.QueryOptions) (string, error) {
	if t.accessor == "" {
		return "", errors.New("-accessor-id must name the token")
	}
	list := idsOf(client.ACL().TokenList, q, func(t *api.ACLTokenListEntry) string { return t.AccessorID })
	return wholeID("token", t.accessor, list)
}

type cloneTokenRunner struct {
	aclFlags
	token       tokenRef
	description string
}

func (r *cloneTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.token.Define(flags)
	flags.StringVar(&r.description, "description", "", "What the new token is for, as `text`. Without it, what the old one is for.")
}

func (r *cloneTokenRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	accessor, err := r.token.find(client, r.connection.QueryOptions())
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
	connection cli.Connection
	token      tokenRef
}

func (r *deleteTokenRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	r.token.Define(flags)
}

func (r *deleteTokenRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	accessor, err := r.token.find(client, r.connection.QueryOptions())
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

func (r *listTokensRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	tokens, _, err := client.ACL().TokenList(r.connection.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the tokens: %w", err)
	}
	return r.print(streams.Out, tokens, func(s *sheet) {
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
	flags.BoolVar(&r.self, "self", false, "The token of the request itself.")
	flags.BoolVar(&r.expanded, "expanded", false, "Show the rules of its policies and roles too. Not with -self.")
}

func (r *readTokenRunner) Run(streams cli.Streams, _ []string) error {
	if r.self && (r.token.accessor != "" || r.expanded) {
		return errors.New("-self goes with neither -accessor-id nor -expanded")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if r.self {
		token, _, err := client.ACL().TokenReadSelf(r.connection.QueryOptions())
		if err != nil {
			return fmt.Errorf("cannot read the token of the request: %w", err)
		}
		return r.printToken(streams.Out, token)
	}
	accessor, err := r.token.find(client, r.connection.QueryOptions())
	if err != nil {
		return err
	}
	if r.expanded {
		token, _, err := client.ACL().TokenReadExpanded(accessor, r.connection.QueryOptions())
		if err != nil {
			return fmt.Errorf("cannot read the token %s: %w", accessor, err)
		}
		return r.print(streams.Out, token, func(s *sheet) { s.expandedToken(token) })
	}
	token, _, err := client.ACL().TokenRead(accessor, r.connection.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot read the token %s: %w", accessor, err)
	}
	return r.printToken(streams.Out, token)
}

func (f *aclFlags) printToken(w io.Writer, token *api.ACLToken) error {
	return f.print(w, token, func(s *sheet) { s.token(token) })
}

func (s *sheet) token(t *api.ACLToken) {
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

// expandedToken prints a token with the rules that it has.
func (s *sheet) expandedToken(t *api.ACLTokenExpanded) {
	s.token(&t.ACLToken)
	s.line(tokenLabels, "Resolved By", t.ResolvedByAgent)
	s.line(tokenLabels, "Default Policy", t.AgentACLDefaultPolicy)
	s.line(tokenLabels, "Down Policy", t.AgentACLDownPolicy)
	for _, r := range t.ExpandedRoles {
		fmt.Fprintln(s.w)
		s.below("Role " + r.Name).role(&r)
	}
	for _, p := range t.ExpandedPolicies {
		fmt.Fprintln(s.w)
		s.below("Policy " + p.Name).policy(&p)
	}
}

func grantsOfToken(t *api.ACLToken) *grants {
	return &grants{policies: t.Policies, roles: t.Roles, services: t.ServiceIdentities, nodes: t.NodeIdentities, templates: t.TemplatedPolicies}
}

func setTokenGrants(t *api.ACLToken, g *grants) {
	t.Policies, t.Roles, t.ServiceIdentities = g.policies, g.roles, g.services
	t.NodeIdentities, t.TemplatedPolicies = g.nodes, g.templates
}
