package setupcmd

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
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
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
		Children: []*cli.Command{host, acl, setupAddCommand(), setupPushCommand(), setupRetireCommand(), setupGossipCommand(), setupTokenCommand(), setupRecoverCommand()},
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
	root, group, secrets   string
	keepData, check, force bool
}

func (r *setupHostRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.root, "root", "/", "Install below this `directory`, such as the root of a machine image.")
	flags.StringVar(&r.group, "group", "muster", "The `name` of the group that the agent runs as.")
	flags.BoolVar(&r.keepData, "keep-data", false, "Proceed even if "+dataDir+" already contains Raft state. Use this flag only if that state belongs to this cluster.")
	flags.BoolVar(&r.check, "check", false, "Change nothing, and exit with 3 if the files would be refused.")
	flags.BoolVar(&r.force, "force", false, "Install files that are outdated or belong to another cluster. This can disconnect the agent.")
	flags.StringVar(&r.secrets, "replace-token", "", "Also replace an ACL token in this host's own configuration files, such as service definitions. The `file` contains the old and the new secret.")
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
	var batch []file
	var report strings.Builder
	for i, f := range generated {
		note, err := in.keepPrevious(f)
		if err != nil {
			return err
		}
		batch = append(batch, f)
		fmt.Fprintf(&report, "==> Installed %s%s\n", filepath.Join(in.dir, f.name), note)
		if strings.HasSuffix(f.name, privateKey) && i+1 < len(generated) {
			// Write a private key together with its certificate, which is the next file. The agent
			// cannot start if only one of the two has been replaced.
			continue
		}
		if err := in.write(batch...); err != nil {
			return err
		}
		fmt.Fprint(streams.Out, report.String())
		batch = nil
		report.Reset()
	}
	return nil
}

// keepPrevious saves the installed version of a configuration or CA file in replacedDir if f would
// change that file. It returns a note for the user that names the saved copy, or "".
func (in installation) keepPrevious(f file) (note string, err error) {
	old, err := readConfig(filepath.Join(in.dir, f.name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil, f.name == agentHistory, bytes.Equal(old, f.content), filepath.Ext(f.name) == ".pem" && !strings.HasSuffix(f.name, caSuffix):
		return "", err
	}
	kept := file{in.unusedName(filepath.Join(replacedDir, filepath.Base(f.name))), old}
	return "; the previous file is " + filepath.Join(in.dir, kept.name), in.write(kept)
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

func (in installation) write(batch ...file) error {
	contents := map[string][]byte{}
	for _, f := range batch {
		path := filepath.Join(in.dir, f.name)
		if err := in.mkdir(filepath.Dir(path)); err != nil {
			return err
		}
		contents[path] = f.content
	}
	return in.replace(contents)
}

// replace writes each file atomically with its final permissions, so that a running agent never
// sees an unreadable file. It writes all temporary files before it renames any, so a full disk
// leaves the installed files unchanged.
func (in installation) replace(contents map[string][]byte) (err error) {
	written := map[string]string{}
	for path, content := range contents {
		written[path], err = atomicfile.WriteBeside(path, unfinishedFile, content, 0o640)
		if err != nil {
			return err
		}
		defer os.Remove(written[path])
		if err := os.Chown(written[path], -1, in.gid); err != nil {
			return err
		}
	}
	for path, temporary := range written {
		if err := os.Rename(temporary, path); err != nil {
			return err
		}
	}
	for path := range written {
		err = errors.Join(err, atomicfile.SyncFolder(filepath.Dir(path)))
	}
	return err
}
