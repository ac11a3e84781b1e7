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
	"slices"
	"strconv"
	"strings"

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
		Children: []*cli.Command{host, acl, setupAddCommand(), setupPushCommand(), setupRetireCommand(), setupGossipCommand()},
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

"muster setup push" runs it on all hosts over SSH.`,
		Examples: []cli.Example{{Description: "Install the configuration of server-1 on its host", Line: "muster setup host server-1"}},
		New:      func() cli.Runner { return &setupHostRunner{} },
	}
}

type setupHostRunner struct {
	root, group string
	keepData    bool
}

func (r *setupHostRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.root, "root", "/", "Install below this `directory`, such as the root of a machine image.")
	flags.StringVar(&r.group, "group", "muster", "The `name` of the group that the agent runs as.")
	flags.BoolVar(&r.keepData, "keep-data", false, "Proceed although "+dataDir+" contains Raft state, because it belongs to this cluster.")
}

func (r *setupHostRunner) Run(streams cli.Streams, args []string) error {
	generated, err := readAgentFiles(args[0])
	if err != nil {
		return err
	}
	group, err := user.LookupGroup(r.group)
	if err != nil {
		return fmt.Errorf("cannot find the group %q; install the package first, or pass -group: %w", r.group, err)
	}
	gid, err := strconv.Atoi(group.Gid)
	if err != nil {
		return fmt.Errorf("the group %q has the ID %q, which is not a number", r.group, group.Gid)
	}
	target := installation{filepath.Join(r.root, configDir), gid}
	err = r.checkData(target.dir, generated)
	if err == nil {
		err = target.install(streams, generated)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run this command as root", err)
	}
	return err
}

// readAgentFiles reads an agent's directory. Certificates precede the files that refer to them.
func readAgentFiles(dir string) ([]file, error) {
	if _, err := os.Stat(filepath.Join(dir, mainConfig)); err != nil {
		return nil, fmt.Errorf(`%s is not an agent's directory from "muster tls bootstrap -servers=NAME=ADDRESS": %w`, dir, err)
	}
	var found []file
	for _, pattern := range []string{"tls/*.pem", backupEnvironment, "*.hcl"} {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			content, err := readConfig(filepath.Join(dir, name))
			if err != nil {
				return nil, err
			}
			found = append(found, file{name, content})
		}
	}
	return found, nil
}

// checkData rejects a host that has run a server of another cluster, typically with the package's default
// configuration. That server would keep its own cluster and never join the others.
func (r *setupHostRunner) checkData(config string, generated []file) error {
	data := filepath.Join(r.root, dataDir)
	if _, err := os.Stat(filepath.Join(data, "raft")); err != nil || r.keepData {
		return nil
	}
	for _, f := range generated {
		if !strings.HasSuffix(f.name, caSuffix) {
			continue
		}
		installed, err := readConfig(filepath.Join(config, f.name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		// During a CA rotation, one of the files has both CAs.
		if slices.ContainsFunc(parseBundle(installed), parseBundle(f.content).has) {
			return nil
		}
	}
	return cli.WithAdvice(fmt.Errorf("%s contains the Raft state of an earlier server, which cannot join a new cluster", data),
		fmt.Sprintf("If the state belongs to this cluster, pass -keep-data.\nIf no cluster needs this server, run \"systemctl stop muster\", move %s away, and try again.\n", data))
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
		if err == nil && (filepath.Ext(f.name) != ".pem" || strings.HasSuffix(f.name, caSuffix)) && !bytes.Equal(old, f.content) {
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

// write replaces a file atomically, so that a running agent never sees one that it cannot read.
func (in installation) write(f file) error {
	path := filepath.Join(in.dir, f.name)
	if err := in.mkdir(filepath.Dir(path)); err != nil {
		return err
	}
	written, err := files.WriteBeside(path, unfinishedFile, f.content, 0o640)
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
