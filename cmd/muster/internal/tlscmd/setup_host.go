package tlscmd

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// replacedDir keeps the previous version of each configuration file that "setup host" changes.
const replacedDir = "replaced"

// caSuffix ends the name of the CA file in an agent's directory.
const caSuffix = "-ca.pem"

func setupCommand() *cli.Command {
	host, acl := setupHostCommand(), setupACLCommand()
	return &cli.Command{
		Name:     "setup",
		Summary:  "Deploy and maintain a cluster that \"tls bootstrap\" generated",
		Examples: []cli.Example{host.Examples[0], acl.Examples[0]},
		Children: []*cli.Command{host, acl, setupAddCommand(), setupPushCommand(), setupRetireCommand(), setupGossipCommand(), setupTokenCommand()},
	}
}

func setupHostCommand() *cli.Command {
	return &cli.Command{
		Name:      "host",
		Summary:   "Install an agent's generated configuration on this host",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR is one agent's directory from "muster tls bootstrap" with server addresses. Run the
command as root. It copies the files to /etc/muster.d, where the service's group can read
but not change them, and replaces the package's default muster.hcl. Configuration files
that it changes are kept in /etc/muster.d/replaced. It does not start the agent.

The command refuses files that belong to another cluster, or that lack changes which this
host has already received.

"muster setup push" runs it on all hosts over SSH.`,
		Examples: []cli.Example{{Description: "Install the configuration of server-1 on its host", Line: "muster setup host server-1"}},
		New:      func() cli.Runner { return &setupHostRunner{} },
	}
}

type setupHostRunner struct {
	root, group, secrets   string
	keepData, check, force bool
}

func (r *setupHostRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.root, "root", "/", "Install below this `directory`, such as the root of a machine image.")
	flags.StringVar(&r.group, "group", "muster", "The `name` of the group that the agent runs as.")
	flags.BoolVar(&r.keepData, "keep-data", false, "Proceed although "+dataDir+" contains Raft state, because it belongs to this cluster.")
	flags.BoolVar(&r.check, "check", false, "Change nothing, and exit with 3 if the files would be refused.")
	flags.BoolVar(&r.force, "force", false, "Install files that are outdated or belong to another cluster. This can disconnect the agent.")
	flags.StringVar(&r.secrets, "replace-token", "", "Also replace a token in the host's other configuration files. The `file` contains the old and the new secret.")
}

func (r *setupHostRunner) Run(streams cli.Streams, args []string) error {
	err := r.run(streams, args[0])
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run this command as root", err)
	}
	return err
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
	pair := pairFiles{next.name + ".pem", next.name + privateKey}.in(filepath.Join(dir, "tls"))
	if _, err := certs.ReadCertificate(pair.certificate, pair.key); err != nil && next.name != "" {
		return cli.WithAdvice(err, "If \"muster tls renew\" or \"muster tls rotate-ca\" was interrupted, run it again.\n")
	}
	if len(next.history) == 0 && len(installed.history) > 0 { // forced files from before 0.6
		generated = append(generated, file{name: agentHistory})
	}
	return r.install(streams, generated)
}

func (r *setupHostRunner) install(streams cli.Streams, generated []file) error {
	group, err := user.LookupGroup(r.group)
	if err != nil {
		return fmt.Errorf("cannot find the group %q; install the package first, or pass -group: %w", r.group, err)
	}
	gid, err := strconv.Atoi(group.Gid)
	if err != nil {
		return fmt.Errorf("the group %q has the ID %q, which is not a number", r.group, group.Gid)
	}
	target := installation{filepath.Join(r.root, configDir), gid}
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

// installation is a configuration directory that only its owner can change and one group can read.
type installation struct {
	dir string
	gid int
}

func (in installation) install(streams cli.Streams, generated []file) error {
	if err := in.mkdir(in.dir); err != nil {
		return err
	}
	for _, f := range generated {
		path := filepath.Join(in.dir, f.name)
		old, err := readConfig(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		note := ""
		if err == nil && f.name != agentHistory && (filepath.Ext(f.name) != ".pem" || strings.HasSuffix(f.name, caSuffix)) && !bytes.Equal(old, f.content) {
			kept := file{in.unusedName(filepath.Join(replacedDir, filepath.Base(f.name))), old}
			if err := in.write(kept); err != nil {
				return err
			}
			note = "; the previous file is " + filepath.Join(in.dir, kept.name)
		}
		if err := in.write(f); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Installed %s%s\n", path, note)
	}
	return nil
}

// unusedName returns name, with a number appended if a file has that name.
func (in installation) unusedName(name string) string {
	for n, candidate := 1, name; ; n, candidate = n+1, name+"."+strconv.Itoa(n) {
		if _, err := os.Lstat(filepath.Join(in.dir, candidate)); err != nil {
			return candidate
		}
	}
}

func (in installation) mkdir(dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	if err := os.Chown(dir, -1, in.gid); err != nil {
		return err
	}
	return os.Chmod(dir, 0o750)
}

func (in installation) write(f file) error {
	path := filepath.Join(in.dir, f.name)
	if err := in.mkdir(filepath.Dir(path)); err != nil {
		return err
	}
	return in.replace(path, f.content)
}

// replace writes a file atomically, so that a running agent never sees one that it cannot read.
func (in installation) replace(path string, content []byte) error {
	written, err := files.WriteBeside(path, unfinishedFile, content, 0o640)
	if err != nil {
		return err
	}
	if err = os.Chown(written, -1, in.gid); err == nil {
		err = os.Rename(written, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(written))
	}
	return files.SyncFolder(filepath.Dir(path))
}
