package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func applyPolicyCommand() *cli.Command {
	return &cli.Command{
		Name:      "apply",
		Summary:   "Create or update policies from files",
		Arguments: "FILE|DIR...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Each file NAME.hcl holds the rules of the policy NAME. A directory stands for the .hcl
files directly in it, except for names that begin with a dot. The command shows the
differences, keeps each policy's description and datacenters, and deletes no policy.

All files are checked before the first write. A rule that the agent would ignore, such as
a misspelled "key_prefx", is an error. Each policy is a separate write, so run the
command again if it fails midway.`,
		Examples: []cli.Example{
			{Description: "Show what would change", Line: "muster acl policy apply -dry-run policies"},
			{Description: "Create or update the policy web", Line: "muster acl policy apply policies/web.hcl"},
		},
		New: func() cli.Runner { return &applyPolicyRunner{} },
	}
}

type applyPolicyRunner struct {
	connection cli.Connection
	format     cli.Format
	dryRun     bool
}

func (r *applyPolicyRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	r.format.Define(flags)
	flags.BoolVar(&r.dryRun, "dry-run", false, "Show the changes without making them.")
}

// Values of [policyChange.Action].
const (
	policyCreate    = "create"
	policyUpdate    = "update"
	policyUnchanged = "unchanged"
)

// policyChange is the effect of one file.
type policyChange struct {
	Name, File, Action string
	Diff               string `json:",omitempty"`
	// policy is the policy as it is to be written.
	policy *api.ACLPolicy
	// mayLockOut is set for an update that could take acl:write from the caller's token.
	mayLockOut bool
}

func (r *applyPolicyRunner) Run(streams cli.Streams, args []string) error {
	changes, err := readPolicyFiles(args)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	err = cli.ForEach(streams, changes, cli.Concurrency, func(_ cli.Streams, c *policyChange) error { return c.compare(client) })
	if err != nil {
		return err
	}
	// The warning about a lockout depends on the policies that were written before it, and gives the
	// user time to cancel.
	limit := cli.Concurrency
	if slices.ContainsFunc(changes, func(c policyChange) bool { return c.mayLockOut }) {
		limit = 1
	}
	var applied atomic.Int64
	err = cli.ForEach(streams, changes, limit, func(streams cli.Streams, c *policyChange) error {
		if err := r.write(streams, client, c); err != nil {
			return fmt.Errorf("cannot %s the policy %q: %w", c.Action, c.Name, err)
		}
		applied.Add(1)
		if r.format != cli.FormatJSON {
			c.print(streams.Out)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w; files already applied: %d of %d", err, applied.Load(), len(changes))
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, changes)
	}
	if r.dryRun {
		fmt.Fprintln(streams.Out, "Dry run: no policy was changed.")
	}
	return nil
}

func (r *applyPolicyRunner) write(streams cli.Streams, client *api.Client, c *policyChange) (err error) {
	var warning string
	if c.mayLockOut {
		warning = lockoutWarning(client, c.policy, false)
	}
	switch {
	case c.Action == policyUnchanged:
	case r.dryRun:
		if warning != "" {
			printWarnings(streams, []string{warning})
		}
	case c.Action == policyCreate:
		_, _, err = client.ACL().PolicyCreate(c.policy, nil)
	default:
		streams.Caution(warning)
		_, _, err = client.ACL().PolicyUpdate(c.policy, nil)
	}
	return err
}

func (c *policyChange) print(w io.Writer) { fmt.Fprintf(w, "%-10s%s\n%s", c.Action, c.Name, c.Diff) }

// compare reads the stored policy, and sets the action and the differences. It ignores -stale,
// because an outdated read could report that nothing needs to change.
func (c *policyChange) compare(client *api.Client) error {
	stored, _, err := client.ACL().PolicyReadByName(c.Name, nil)
	rules := c.policy.Rules
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the policy %q: %w", c.Name, err)
	case stored == nil:
		c.Action, c.Diff = policyCreate, cli.Diff(c.Name+" (absent)", nil, c.File, []byte(rules))
	case stored.Rules == rules:
		c.Action = policyUnchanged
	case slices.ContainsFunc(acl.BuiltinPolicies(), func(p acl.Policy) bool { return p.ID == stored.ID }):
		return fmt.Errorf("cannot apply %q: the rules of the built-in policy %q cannot be changed", c.File, c.Name)
	default:
		c.Action, c.Diff = policyUpdate, cli.Diff(c.Name+" (stored)", []byte(stored.Rules), c.File, []byte(rules))
		c.mayLockOut = governsACLs(stored.Rules) || governsACLs(rules)
		stored.Rules, c.policy = rules, stored
	}
	return nil
}

// readPolicyFiles reads and validates the files that the arguments name. The error covers all invalid
// files, so that one run shows everything that the user must correct.
func readPolicyFiles(args []string) ([]policyChange, error) {
	var changes []policyChange
	var errs []error
	files := map[string]string{} // by the name of the policy in lower case, since the agent ignores case
	for _, argument := range args {
		paths, err := policyPaths(argument)
		errs = append(errs, err)
		for _, path := range paths {
			policy, err := readPolicyFile(path)
			if err != nil {
				errs = append(errs, fmt.Errorf("cannot apply %q: %w", path, cli.Cause(err)))
				continue
			}
			switch name := strings.ToLower(policy.Name); {
			case files[name] == "":
				files[name] = path
				changes = append(changes, policyChange{Name: policy.Name, File: path, policy: policy})
			case files[name] != path:
				errs = append(errs, fmt.Errorf("both %q and %q define the policy %q", files[name], path, policy.Name))
			}
		}
	}
	return changes, errors.Join(errs...)
}

// policyPaths returns the files that one argument stands for.
func policyPaths(argument string) ([]string, error) {
	if info, err := os.Stat(argument); err != nil || !info.IsDir() {
		return []string{filepath.Clean(argument)}, nil
	}
	entries, err := os.ReadDir(argument)
	if err != nil {
		return nil, fmt.Errorf("cannot read the directory %q: %w", argument, cli.Cause(err))
	}
	var paths []string
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".hcl" && !strings.HasPrefix(e.Name(), ".") {
			paths = append(paths, filepath.Join(argument, e.Name()))
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("the directory %q has no file named NAME.hcl", argument)
	}
	return paths, nil
}

func readPolicyFile(path string) (*api.ACLPolicy, error) {
	info, err := os.Stat(path)
	name, isHCL := strings.CutSuffix(filepath.Base(path), ".hcl")
	switch {
	case err != nil:
		return nil, err
	case !isHCL:
		return nil, errors.New("the file must be named NAME.hcl, where NAME is the name of the policy")
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	}
	text, err := cli.ReadText("@"+path, nil)
	if err != nil {
		return nil, err
	}
	policy := acl.Policy{Name: name, Rules: string(text)}
	if err := policy.Validate(); err != nil {
		return nil, err
	}
	if ignored := acl.Warnings(policy.Rules); len(ignored) > 0 {
		return nil, errors.New(strings.Join(ignored, "; "))
	}
	return &api.ACLPolicy{Name: name, Rules: policy.Rules}, nil
}
