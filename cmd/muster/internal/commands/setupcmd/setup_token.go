package setupcmd

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	muster "github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

// nextSuffix is appended to a token's file name to name the file that holds the new secret during a
// rotation.
const nextSuffix = ".next"

func setupTokenCommand() *cli.Command {
	return &cli.Command{
		Name:      "rotate-token",
		Summary:   "Replace an ACL token of a secure cluster on all hosts",
		Arguments: "DIR TOKEN",
		MinArgs:   2, MaxArgs: 2,
		Details: `TOKEN is root, dns, backup, agent/NAME or service/NAME. The command creates a new token
with the same permissions, writes the new secret to DIR and, over SSH, to the files in
/etc/muster.d on the hosts, and reloads the agents. It deletes the old token only after
that, so that no lookup fails during the rotation. The command also works if the old
token has already been deleted.

If a host cannot be updated, the old token stays valid. Run the command again to resume.`,
		Examples: []cli.Example{
			{Description: "Replace the DNS token", Line: "muster setup rotate-token cluster dns"},
			{Description: "Replace the token of the service web", Line: "muster setup rotate-token cluster service/web"},
		},
		New: func() cli.Runner { return &setupTokenRunner{} },
	}
}

type setupTokenRunner struct {
	force   bool
	timeout time.Duration
}

func (r *setupTokenRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.force, "force", false, "Delete the old token even if some hosts still use it. Run the command again to update them.")
	flags.DurationVar(&r.timeout, "timeout", setupWait, "How long to wait for the agents to reload.")
}

// tokenRotation holds the state of one run of "setup rotate-token". The command creates the new
// token, installs it on the hosts, and reloads the agents. It deletes the old token only after
// "muster doctor" has confirmed the reload.
type tokenRotation struct {
	*deployment
	plannedToken
	replacement
	client *api.Client
	// current lists the ACL tokens that the cluster directory (the command's DIR argument) defines,
	// except for the root token.
	current []plannedToken
	record  *revocations
}

func (r *setupTokenRunner) Run(streams cli.Streams, args []string) error {
	t, err := openTokenRotation(args[0], args[1])
	if err != nil {
		return err
	}
	hosts := t.hosts()
	unreached, err := t.preflight(streams, hosts)
	if err != nil {
		return err
	}
	// If no host needs the token, no host has confirmed above that this copy of the cluster
	// directory is current. Ask the servers, because a new root token must not be saved in an
	// outdated copy.
	if len(hosts) == 0 {
		if err := t.checkCurrent(streams, ""); err != nil {
			return err
		}
	}
	if err := t.beginWithServers(streams); err != nil {
		return err
	}
	incomplete := t.distribute(streams, hosts, unreached, r.timeout)
	resume := fmt.Sprintf("The new secret is in %s. Fix the cause, and run this command again.\n", t.file+nextSuffix)
	if incomplete != nil && !r.force {
		return cli.WithAdvice(fmt.Errorf("the old token was not deleted: %w", incomplete), resume+"To delete the old token now, pass -force.\n")
	}
	var options api.WriteOptions
	if t.name == "root" { // a token cannot delete itself
		options.Token = t.next
	}
	if err := t.record.revoke(t.client.ACL(), t.file, &options); err != nil {
		return cli.WithAdvice(fmt.Errorf("cannot delete the old token: %w", err), resume)
	}
	if err := t.record.revokeAgain(streams, t.client.ACL(), t.current, &options); err != nil {
		return cli.WithAdvice(err, resume)
	}
	if incomplete != nil {
		return cli.WithAdvice(fmt.Errorf("the old token was deleted, but may still be in use: %w", incomplete), resume)
	}
	if err := os.Rename(t.file+nextSuffix, t.file); err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "Replaced the token in %s. The old one is no longer valid.\n", t.file)
	return nil
}

func openTokenRotation(dir, name string) (*tokenRotation, error) {
	d, err := openDeployment(dir)
	if err != nil {
		return nil, err
	}
	if !d.ACL {
		return nil, fmt.Errorf("%s was generated without -acl, so the cluster has no tokens", dir)
	}
	current, err := new(setupACLRunner).plan(dir, d.cluster)
	if err != nil {
		return nil, err
	}
	tokens := append(slices.Clone(current), plannedRoot(dir))
	i := slices.IndexFunc(tokens, func(t plannedToken) bool { return t.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%s has no token %q; specify root, dns, backup, agent/NAME or service/NAME", dir, name)
	}
	t := &tokenRotation{deployment: d, plannedToken: tokens[i], current: current}
	t.old, err = cli.ReadToken(t.file)
	if err != nil {
		return nil, err
	}
	t.record, err = readRevocations(dir)
	if err != nil {
		return nil, err
	}
	t.client, _, err = d.connect("")
	return t, err
}

// users returns the agents whose generated files must contain the token, and the name of that file.
func (t *tokenRotation) users() (names []string, file string) {
	switch kind, agent, _ := strings.Cut(t.name, "/"); kind {
	case "dns":
		return t.agents, aclConfig
	case "agent":
		return []string{agent}, aclConfig
	case "backup":
		return t.servers(), backupEnvironment
	}
	return nil, ""
}

// hosts returns the agents whose hosts must be updated. For a service token, it returns all agents,
// because any agent may have a service definition that contains the token.
func (t *tokenRotation) hosts() []string {
	if t.token.ServiceIdentities != nil {
		return t.agents
	}
	names, _ := t.users()
	return names
}

// beginWithServers calls begin. For an agent token, it also checks and updates the servers, because
// their initial_agents setting lists the secret. The servers do not use that token themselves, so
// the rotation does not wait for them.
func (t *tokenRotation) beginWithServers(streams cli.Streams) error {
	agent, listed := strings.CutPrefix(t.name, "agent/")
	if !listed {
		return t.begin(streams)
	}
	if err := t.checkCurrent(streams, agent); err != nil {
		return err
	}
	if err := t.begin(streams); err != nil {
		return err
	}
	t.updateServers(streams, agent)
	return nil
}

// begin creates the new token, and only then writes it to the agents' directories.
func (t *tokenRotation) begin(streams cli.Streams) (err error) {
	t.next, err = secretIn(t.dir, t.file+nextSuffix)
	if err != nil {
		return err
	}
	changes, err := t.prepare()
	if err != nil {
		return err
	}
	next := plannedToken{file: t.file + nextSuffix, token: t.token}
	if old, err := findToken(t.client.ACL(), t.old); err != nil {
		return err
	} else if old != nil {
		next.token = api.ACLToken{Description: old.Description, Local: old.Local, Policies: old.Policies, Roles: old.Roles,
			ServiceIdentities: old.ServiceIdentities, NodeIdentities: old.NodeIdentities, TemplatedPolicies: old.TemplatedPolicies}
	}
	next.token.SecretID = t.next
	if err := next.create(streams, t.client.ACL()); errors.Is(err, errRevoked) {
		// Record the old secret as revoked now, because the advice below has the operator overwrite
		// its file.
		err = errors.Join(err, t.record.record(t.old))
		return cli.WithAdvice(err, fmt.Sprintf("Delete the old token too, rename %s to %s, and run this command again.\n", next.file, t.file))
	} else if err != nil {
		return err
	}
	if err := changes.save(); err != nil {
		return err
	}
	return recordRevision(t.dir)
}

// prepare returns the edits that replace the old secret with the new secret in all agents' files.
// That includes initial_agents, and any files that the operator has added.
func (t *tokenRotation) prepare() (edits, error) {
	changes := edits{}
	for _, name := range t.agents {
		found, err := readFiles(t.path(name), "*.hcl")
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			changes[t.path(name, f.name)] = bytes.ReplaceAll(f.content, []byte(`"`+t.old+`"`), []byte(`"`+t.next+`"`))
		}
	}
	names, file := t.users()
	return changes, changes.prepare(t.deployment, names, file, func(text []byte) ([]byte, error) {
		if text = t.apply(text); len(t.old) != secretLength || !bytes.Contains(text, []byte(t.next)) {
			return nil, fmt.Errorf("its token is not the one in %s", t.file)
		}
		return text, nil
	})
}

// distribute installs the new secret on the hosts, and waits until their running agents have
// reloaded.
func (t *tokenRotation) distribute(streams cli.Streams, hosts []string, unreached map[string]error, timeout time.Duration) error {
	if len(hosts) == 0 {
		return nil
	}
	// Reload the agent even if "setup host" fails, because that command may have changed some files
	// before failing.
	const script = `status=0; sudo muster setup host -replace-token="$dir/secrets" "$dir" || status=$?; ` + reloadScript + `; exit $status`
	failed := t.pushEach(streams, hosts, unreached, script, file{"secrets", []byte(t.old + "\n" + t.next + "\n")})
	err := quorum.Await(streams.Err, timeout, func(ctx context.Context) error { return reloaded(ctx, t.client, without(hosts, failed...)) })
	time.Sleep(tokenGrace)
	if failed != nil {
		return fmt.Errorf("these hosts were not updated: %s", strings.Join(failed, ", "))
	}
	return err
}

// reloaded returns an error if any of the named agents has not yet applied its new files. A
// successful "systemctl reload" does not prove that, because it may only have sent a signal.
func reloaded(ctx context.Context, client *api.Client, names []string) error {
	var diagnosis muster.Diagnosis
	if _, err := client.Raw().Query("/v1/operator/doctor", &diagnosis, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return fmt.Errorf("cannot verify that the agents have reloaded: %w", err)
	}
	for _, f := range diagnosis.Findings {
		if f.Check == "config" && slices.Contains(names, f.Node) && (f.Severity == "error" || f.Command == "sudo systemctl reload muster") {
			return errors.New(f.Summary)
		}
	}
	// If the doctor could not examine something, the reload is not confirmed. Such an entry names
	// no node, so it may concern any of the agents.
	for _, u := range diagnosis.Unchecked {
		if len(names) > 0 && (u.Check == "all" || u.Check == "agent" || u.Check == "config") {
			return fmt.Errorf("cannot verify that the agents have reloaded: %q", u.Reason)
		}
	}
	return nil
}
