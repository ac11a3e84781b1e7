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

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// replacedDir keeps the previous version of each configuration file that an installation changes.
const replacedDir = "replaced"

// hostFlags are the flags of the commands that install the configuration of muster.service.
type hostFlags struct {
	root, group string
	keepData    bool
}

func (f *hostFlags) Define(flags *flag.FlagSet) {
	flags.StringVar(&f.root, "root", "/", "Install below this `directory`, such as the root of a machine image.")
	flags.StringVar(&f.group, "group", "muster", "The `name` of the group that the agent runs as.")
	flags.BoolVar(&f.keepData, "keep-data", false, "Proceed even if "+dataDir+" already contains an agent's state. Use this flag only if that state belongs to this cluster.")
}

// installation returns the host's configuration directory.
func (f *hostFlags) installation() (installation, error) {
	group, err := user.LookupGroup(f.group)
	if err != nil {
		return installation{}, fmt.Errorf("cannot find the group %q; install the package first, or pass -group: %w", f.group, err)
	}
	gid, err := strconv.Atoi(group.Gid)
	if err != nil {
		return installation{}, fmt.Errorf("the group %q has the ID %q, which is not a number", f.group, group.Gid)
	}
	return installation{filepath.Join(f.root, configDir), gid}, nil
}

// suggestRoot adds advice to an error that is caused by missing permissions.
func suggestRoot(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run this command as root", err)
	}
	return err
}

// ownGroup is the gid of an installation that changes no owners. Its directory may be a volume that
// belongs to another user.
const ownGroup = -1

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
	case f.name == joinConfig, strings.HasPrefix(f.name, secretsDir): // a copy would keep replaced secrets on the host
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
	if err := os.MkdirAll(dir, 0o750); err != nil || in.gid == ownGroup {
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
		if in.gid == ownGroup {
			continue
		}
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
