package setupcmd

import (
	"flag"
	"fmt"
	"path/filepath"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
)

// caSuffix ends the name of the CA file in an agent's directory.
const caSuffix = "-ca.pem"

func setupCommand() *cli.Command {
	initialize, join := setupInitCommand(), setupJoinCommand()
	return &cli.Command{
		Name:    "setup",
		Summary: "Set up a secure cluster and its hosts",
		Details: `Use init and join for a new cluster. The other commands, except resolver, maintain a
cluster with a certificate for each host, which "muster tls bootstrap" has generated.`,
		Examples: []cli.Example{initialize.Examples[0], join.Examples[0]},
		Children: []*cli.Command{initialize, join, setupHostCommand(), setupACLCommand(), setupAddCommand(), setupPushCommand(), setupRetireCommand(), setupGossipCommand(), setupTokenCommand(), setupRecoverCommand()},
	}
}

func setupHostCommand() *cli.Command {
	return &cli.Command{
		Name:      "host",
		Summary:   "Install an agent's generated configuration on this host",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR is the directory that "muster tls bootstrap" generated for this host's agent. The
servers must have been given to that command with their addresses, as NAME=ADDRESS.

Run this command as root. It copies the files to /etc/muster.d, where the group that the
agent runs as can read but not change them, and replaces the package's default
muster.hcl. It saves the previous versions of changed configuration files in
/etc/muster.d/replaced. It does not start the agent.

The command refuses files that belong to another cluster. It also refuses outdated files,
which would undo changes that are already installed on this host.

"muster setup push" runs this command on all hosts over SSH.`,
		Examples: []cli.Example{{Description: "Install the configuration of server-1 on its host", Line: "muster setup host server-1"}},
		New:      func() cli.Runner { return &setupHostRunner{} },
	}
}

type setupHostRunner struct {
	hostFlags
	secrets      string
	check, force bool
}

func (r *setupHostRunner) Define(flags *flag.FlagSet) {
	r.hostFlags.Define(flags)
	flags.BoolVar(&r.check, "check", false, "Change nothing, and exit with 3 if the files would be refused.")
	flags.BoolVar(&r.force, "force", false, "Install files that are outdated or belong to another cluster. This can disconnect the agent.")
	flags.StringVar(&r.secrets, "replace-token", "", "Also replace an ACL token in this host's own configuration files, such as service definitions. The `file` contains the old and the new secret.")
}

func (r *setupHostRunner) Run(streams cli.Streams, args []string) error {
	return suggestRoot(r.run(streams, args[0]))
}

func (r *setupHostRunner) run(streams cli.Streams, dir string) error {
	generated, err := readAgentFiles(dir)
	if err != nil {
		return err
	}
	installed, next, err := r.compare(dir, generated)
	if err != nil {
		return err
	}
	switch err := r.refusal(installed, next); {
	case err != nil && r.check:
		fmt.Fprintf(streams.Err, "Refused: %v\n", err)
		return exitRefused
	case err != nil, r.check:
		return err
	}
	pair := keyfiles.Pair{Certificate: next.name + ".pem", Key: next.name + privateKey}.In(filepath.Join(dir, "tls"))
	if _, err := certs.ReadCertificate(pair.Certificate, pair.Key); err != nil && next.name != "" {
		return cli.WithAdvice(err, "If \"muster tls renew\" or \"muster tls rotate-ca\" was interrupted, run it again.\n")
	}
	// Files from before release 0.6 have no history. If -force installs them, clear the host's
	// history too.
	if len(next.history) == 0 && len(installed.history) > 0 {
		generated = append(generated, file{name: agentHistory})
	}
	return r.install(streams, generated)
}

func (r *setupHostRunner) install(streams cli.Streams, generated []file) error {
	target, err := r.installation()
	if err != nil {
		return err
	}
	if r.secrets == "" {
		return target.install(streams, generated)
	}
	secrets, err := readReplacement(r.secrets)
	if err != nil {
		return err
	}
	if err := target.install(streams, generated); err != nil {
		return err
	}
	return target.replaceToken(streams, secrets, filepath.Join(r.root, dataDir))
}
