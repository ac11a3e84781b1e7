package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func createTokenCommand() *cli.Command {
	return &cli.Command{
		Name:    "create",
		Summary: "Make a token",
		Details: `Its permissions are those of its policies, roles and identities together.`,
		Examples: []cli.Example{
			{Description: "With a policy", Line: "muster acl token create -description='web servers' -policy-name=web"},
			{Description: "For the instances of a service", Line: "muster acl token create -service-identity=web"},
			{Description: "For the agent on a node", Line: "muster acl token create -node-identity=web-1:dc1"},
			{Description: "For a day", Line: "muster acl token create -policy-name=web -expires-ttl=24h"},
		},
		New: func() cli.Runner { return &createTokenRunner{} },
	}
}

type createTokenRunner struct {
	aclFlags
	grants                        grantFlags
	accessor, secret, description string
	local                         bool
	life                          time.Duration
}

func (r *createTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.grants.define(flags, "", true)
	r.grants.defineVariables(flags)
	flags.StringVar(&r.description, "description", "", "What the token is for, as `text`.")
	flags.StringVar(&r.accessor, "accessor", "", "The accessor to have, a `UUID`. Default: a new one.")
	flags.StringVar(&r.secret, "secret", "", "The secret to have, a `UUID`; with @FILE and - it is read, and seen by no other user of the machine. Default: a new one.")
	flags.BoolVar(&r.local, "local", false, "Let the token count in its own datacenter only.")
	flags.DurationVar(&r.life, "expires-ttl", 0, "How `long` the token lives. Default: for ever.")
}

func (r *createTokenRunner) Run(streams cli.Streams, _ []string) error {
	if r.life < 0 {
		return fmt.Errorf("the value of -expires-ttl must be above zero, not %s", r.life)
	}
	secret, err := readSecret(r.secret, streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	given, err := r.grants.read(client, r.connection.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	token := &api.ACLToken{AccessorID: r.accessor, SecretID: secret, Description: r.description, Local: r.local, ExpirationTTL: r.life}
	setTokenGrants(token, given)
	if token, _, err = client.ACL().TokenCreate(token, nil); err != nil {
		return fmt.Errorf("cannot make the token: %w", err)
	}
	return r.printToken(streams.Out, token)
}

func updateTokenCommand() *cli.Command {
	return &cli.Command{
		Name:    "update",
		Summary: "Change what a token is for and may do",
		Details: `Only what a flag names is changed. A flag replaces all that the token had of the
kind, one that begins with -append adds to it, and one with an empty value removes
all.`,
		Examples: []cli.Example{
			{Description: "Another policy instead", Line: "muster acl token update -accessor-id=2bd2 -policy-name=web"},
			{Description: "One more", Line: "muster acl token update -accessor-id=2bd2 -append-policy-name=logs"},
			{Description: "No role any more", Line: "muster acl token update -accessor-id=2bd2 -role-name="},
		},
		New: func() cli.Runner { return &updateTokenRunner{} },
	}
}

type updateTokenRunner struct {
	aclFlags
	token         tokenRef
	flags         *flag.FlagSet
	description   string
	grants, added grantFlags
	// Older flags, which say that what is given is added.
	mergePolicies, mergeRoles, mergeServices, mergeNodes bool
}

func (r *updateTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.token.Define(flags)
	r.flags = flags
	flags.StringVar(&r.description, "description", "", "What the token is for, as `text`.")
	r.grants.define(flags, "", true)
	r.added.define(flags, "append-", true)
	r.grants.defineVariables(flags)
	flags.Var(&r.grants.template, "replace-templated-policy", "The same as -templated-policy, with a `name`.")
	flags.Var(&r.grants.templateFile, "replace-templated-policy-file", "The same as -templated-policy-file, with a `file`.")
	flags.BoolVar(&r.mergePolicies, "merge-policies", false, "Add the policies that are given. Older than -append-policy-name.")
	flags.BoolVar(&r.mergeRoles, "merge-roles", false, "Add the roles that are given. Older than -append-role-name.")
	flags.BoolVar(&r.mergeServices, "merge-service-identities", false, "Add the service identities that are given. Older than -append-service-identity.")
	flags.BoolVar(&r.mergeNodes, "merge-node-identities", false, "Add the node identities that are given. Older than -append-node-identity.")
}

func (r *updateTokenRunner) Run(streams cli.Streams, _ []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	accessor, err := r.token.find(client, r.connection.QueryOptions())
	if err != nil {
		return err
	}
	r.merge()
	if len(r.added.template) > 0 { // the variables are for the one that is given
		r.added.variables, r.grants.variables = r.grants.variables, nil
	}
	given, err := r.grants.read(client, r.connection.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	added, err := r.added.read(client, r.connection.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	if given.overlaps(added) {
		return errors.New("a list is either replaced or added to: both are given for the same")
	}
	token, _, err := client.ACL().TokenRead(accessor, r.connection.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot read the token that is to be changed: %w", err)
	}
	changed := grantsOfToken(token)
	changed.change(given)
	changed.add(added)
	setTokenGrants(token, changed)
	if isSet(r.flags, "description") {
		token.Description = r.description
	}
	if token, _, err = client.ACL().TokenUpdate(token, nil); err != nil {
		return fmt.Errorf("cannot change the token %s: %w", accessor, err)
	}
	return r.printToken(streams.Out, token)
}

// merge carries out the older flags.
func (r *updateTokenRunner) merge() {
	g, a := &r.grants, &r.added
	move := func(merge bool, from, to *cli.ListFlag) {
		if merge {
			*to, *from = append(*to, *from...), nil
		}
	}
	move(r.mergePolicies, &g.policyIDs, &a.policyIDs)
	move(r.mergePolicies, &g.policyNames, &a.policyNames)
	move(r.mergeRoles, &g.roleIDs, &a.roleIDs)
	move(r.mergeRoles, &g.roleNames, &a.roleNames)
	move(r.mergeServices, &g.services, &a.services)
	move(r.mergeNodes, &g.nodes, &a.nodes)
}
