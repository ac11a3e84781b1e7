package aclcmd

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func aclCommand() *cli.Command {
	return &cli.Command{
		Name:    "acl",
		Summary: "Manage ACL tokens, policies, roles and auth methods",
		Examples: []cli.Example{
			{Description: "Create the initial management token", Line: "muster acl bootstrap"},
			{Description: "Create a policy", Line: `muster acl policy create -name=web -rules='service "web" { policy = "write" }'`},
			{Description: "Create a token with that policy", Line: "muster acl token create -description='web servers' -policy-name=web"},
			{Description: "Check a permission and show the deciding rule", Line: "muster acl explain service web write"},
		},
		Children: []*cli.Command{
			authMethodCommand(),
			bindingRuleCommand(),
			bootstrapCommand(),
			explainCommand(),
			policyCommand(),
			roleCommand(),
			setAgentTokenCommand(),
			templatedPolicyCommand(),
			tokenCommand(),
		},
	}
}

// aclFlags are the flags that most ACL commands share.
type aclFlags struct {
	cli.Connection
	format cli.Format
	meta   bool
}

func (f *aclFlags) Define(flags *flag.FlagSet) {
	f.DefineServer(flags)
	f.format.Define(flags)
	flags.BoolVar(&f.meta, "meta", false, "Also show the hash and Raft indexes.")
}

// print writes value as JSON or calls pretty, depending on -format.
func (f *aclFlags) print(w io.Writer, value any, pretty func(*printer)) error {
	if f.format == cli.FormatJSON {
		return cli.PrintJSON(w, value)
	}
	pretty(&printer{w: w, meta: f.meta})
	return nil
}

// uuidLength is the length of a full ID.
const uuidLength = 36

// expandID expands a unique ID prefix, or the name of a built-in token or policy, to an ID.
func expandID(what, given string, list func() ([]string, error)) (string, error) {
	if what == "token" && given == "anonymous" {
		return acl.AnonymousAccessor, nil
	}
	for _, builtin := range acl.BuiltinPolicies() {
		if what == "policy" && given == builtin.Name {
			return builtin.ID, nil
		}
	}
	switch notInIDs := func(r rune) bool { return !strings.ContainsRune("0123456789abcdefABCDEF-", r) }; {
	case strings.ContainsFunc(given, notInIDs) || len(given) > uuidLength:
		return "", fmt.Errorf("%q is not a valid %s ID or ID prefix: expected hexadecimal digits and hyphens", given, what)
	case len(given) == uuidLength:
		return given, nil
	}
	ids, err := list()
	if err != nil {
		return "", fmt.Errorf("cannot look up the %s ID prefix %q: %w", what, given, err)
	}
	found := slices.DeleteFunc(ids, func(id string) bool { return !strings.HasPrefix(id, strings.ToLower(given)) })
	switch len(found) {
	case 0:
		return "", fmt.Errorf("no %s has the ID prefix %q", what, given)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%d %s IDs have the prefix %q, including %s and %s", len(found), what, given, found[0], found[1])
}

// idsOf adapts an API list method to return only IDs.
func idsOf[T any](list func(*api.QueryOptions) ([]T, *api.QueryMeta, error), q *api.QueryOptions, id func(T) string) func() ([]string, error) {
	return func() ([]string, error) {
		found, _, err := list(q)
		ids := make([]string, len(found))
		for i, f := range found {
			ids[i] = id(f)
		}
		return ids, err
	}
}

// setIf assigns value to field if set is true.
func setIf[T any](set bool, field *T, value T) {
	if set {
		*field = value
	}
}

func printWarnings(streams cli.Streams, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(streams.Err, "Warning:", warning)
	}
}
