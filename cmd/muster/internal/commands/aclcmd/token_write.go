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
		Summary: "Create a token",
		Details: `The token has the combined permissions of its policies, roles and identities.`,
		Examples: []cli.Example{
			{Description: "Link a policy", Line: "muster acl token create -description='web servers' -policy-name=web"},
			{Description: "Create a token for a service", Line: "muster acl token create -service-identity=web"},
			{Description: "Create an agent token", Line: "muster acl token create -node-identity=web-1:dc1"},
			{Description: "Create a token that expires after one day", Line: "muster acl token create -policy-name=web -expires-ttl=24h"},
		},
		New: func() cli.Runner { return &createTokenRunner{} },
	}
}

type createTokenRunner struct {
	aclFlags
	grants                        grantFlags
	accessor, secret, description string
	local                         bool
	ttl                           time.Duration
}

func (r *createTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.grants.define(flags, "", true)
	r.grants.defineVariables(flags)
	flags.StringVar(&r.description, "description", "", "A description of the token.")
	flags.StringVar(&r.accessor, "accessor", "", "The accessor ID, a `UUID`. Default: generated.")
	flags.StringVar(&r.secret, "secret", "", "The secret ID, a `UUID`. Use @FILE or - to keep it out of the process list. Default: generated.")
	flags.BoolVar(&r.local, "local", false, "Make the token valid only in the local datacenter.")
	flags.DurationVar(&r.ttl, "expires-ttl", 0, "The token's TTL. By default, it does not expire.")
}

func (r *createTokenRunner) Run(streams cli.Streams, _ []string) error {
	if r.ttl < 0 {
		return fmt.Errorf("-expires-ttl must be positive, got %s", r.ttl)
	}
	secret, err := readSecret(r.secret, streams.In)
	if err != nil {
		return err
	}
	client, err := r.Client()
	if err != nil {
		return err
	}
	given, err := r.grants.read(client, r.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	token := &api.ACLToken{AccessorID: r.accessor, SecretID: secret, Description: r.description, Local: r.local, ExpirationTTL: r.ttl}
	setTokenGrants(token, given)
	if token, _, err = client.ACL().TokenCreate(token, nil); err != nil {
		return fmt.Errorf("cannot create the token: %w", err)
	}
	return r.printToken(streams.Out, token)
}

func updateTokenCommand() *cli.Command {
	return &cli.Command{
		Name:    "update",
		Summary: "Update a token's description and permissions",
		Details: `Changes only the specified fields. A flag such as -policy-name replaces the token's whole
list of policies, and an empty value clears that list. To add to a list instead, use the
flag's -append variant, such as -append-policy-name.`,
		Examples: []cli.Example{
			{Description: "Replace the policies", Line: "muster acl token update -accessor-id=2bd2 -policy-name=web"},
			{Description: "Add a policy", Line: "muster acl token update -accessor-id=2bd2 -append-policy-name=logs"},
			{Description: "Remove all roles", Line: "muster acl token update -accessor-id=2bd2 -role-name="},
		},
		New: func() cli.Runner { return cli.WithClient(&updateTokenRunner{}) },
	}
}

type updateTokenRunner struct {
	aclFlags
	token         tokenRef
	flags         *flag.FlagSet
	description   string
	grants, added grantFlags
	// These are the deprecated -merge-* flags. Each makes the command add the given values to one
	// of the token's lists, instead of replacing that list.
	mergePolicies, mergeRoles, mergeServices, mergeNodes bool
}

func (r *updateTokenRunner) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.token.Define(flags)
	r.flags = flags
	flags.StringVar(&r.description, "description", "", "A description of the token.")
	r.grants.define(flags, "", true)
	r.added.define(flags, "append-", true)
	r.grants.defineVariables(flags)
	flags.Var(&r.grants.template, "replace-templated-policy", "A templated policy `name`. Alias of -templated-policy.")
	flags.Var(&r.grants.templateFile, "replace-templated-policy-file", "A templated policy `file`. Alias of -templated-policy-file.")
	flags.BoolVar(&r.mergePolicies, "merge-policies", false, "Append the specified policies. Deprecated: use -append-policy-name.")
	flags.BoolVar(&r.mergeRoles, "merge-roles", false, "Append the specified roles. Deprecated: use -append-role-name.")
	flags.BoolVar(&r.mergeServices, "merge-service-identities", false, "Append the specified service identities. Deprecated: use -append-service-identity.")
	flags.BoolVar(&r.mergeNodes, "merge-node-identities", false, "Append the specified node identities. Deprecated: use -append-node-identity.")
}

func (r *updateTokenRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	accessor, err := r.token.find(client, r.QueryOptions())
	if err != nil {
		return err
	}
	r.merge()
	if len(r.added.template) > 0 { // -var applies to the appended template
		r.added.variables, r.grants.variables = r.grants.variables, nil
	}
	given, err := r.grants.read(client, r.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	added, err := r.added.read(client, r.QueryOptions(), streams.In)
	if err != nil {
		return err
	}
	if given.overlaps(added) {
		return errors.New("cannot both replace and append to the same list")
	}
	token, _, err := client.ACL().TokenRead(accessor, r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot read the token to update: %w", err)
	}
	changed := grantsOfToken(token)
	changed.change(given)
	changed.add(added)
	setTokenGrants(token, changed)
	setIf(cli.IsSet(r.flags, "description"), &token.Description, r.description)
	streams.Caution(lockoutWarning(client, token, false))
	if token, _, err = client.ACL().TokenUpdate(token, nil); err != nil {
		return fmt.Errorf("cannot update the token %s: %w", accessor, err)
	}
	return r.printToken(streams.Out, token)
}

// merge implements the deprecated -merge-* flags by moving the affected values from the replacing
// flags to their -append-* counterparts.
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
