// Package filetree reads a directory for the commands that apply its files to a cluster.
package filetree

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// maxEntries and maxBytes limit the files and directories that are read, and the total size of those
// files. They stop a command in the wrong directory before it exhausts the memory.
const (
	maxEntries = 250_000
	maxBytes   = 256 << 20
)

// Options selects the files of a directory.
type Options struct {
	// MaxFileBytes limits the size of each file. LimitName names that limit in an error.
	MaxFileBytes int64
	LimitName    string
	// Skip returns the reason to skip a file or directory, or "" to read it. An error ends the read.
	Skip func(path string, isDir bool) (reason string, err error)
}

// Tree has the contents of a directory. Its paths are relative to the directory, and have slashes.
type Tree struct {
	Files   map[string][]byte
	Skipped []Skipped
}

// Skipped is a file or directory that was not read.
type Skipped struct{ Path, Reason string }

// dirReader reads a tree. Its methods take two paths, both relative to the directory:
// name is the path in the tree, and target is that path with all symbolic links resolved.
type dirReader struct {
	root *os.Root
	dir  string // absolute, without symbolic links
	Options

	Tree
	links map[string]string // the target of each symbolic link, by name
	// entries and bytes count toward maxEntries and maxBytes.
	entries int
	bytes   int64
}

// Read returns the files below dir. It skips names that begin with a dot, and follows symbolic links
// that stay in dir.
//
// An empty subdirectory is an error, because that is how git leaves a submodule that was not checked
// out. So is any entry that cannot be read. Skipping either would make a sync delete keys.
func Read(dir string, o Options) (*Tree, error) {
	resolved, err := filepath.EvalSymlinks(dir)
	if err == nil {
		resolved, err = filepath.Abs(resolved)
	}
	if err == nil {
		resolved, err = filepath.EvalSymlinks(resolved) // the working directory may contain links too
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the directory %q: %w", dir, cli.Cause(err))
	}
	// Opening a FIFO would wait for a writer.
	if info, err := os.Stat(resolved); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%q is not a directory", dir)
	}
	root, err := os.OpenRoot(resolved)
	if err != nil {
		return nil, fmt.Errorf("cannot read the directory %q: %w", dir, cli.Cause(err))
	}
	defer root.Close()
	r := &dirReader{root: root, dir: resolved, Options: o, Files: map[string][]byte{}, links: map[string]string{}}
	if err = r.directory(".", ".", nil); err == nil {
		err = r.checkLinks()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the directory %q: %w", dir, err)
	}
	return &r.Tree, nil
}

// directory reads a directory recursively. above has the targets of the directories that lead to it.
func (r *dirReader) directory(name, target string, above []string) error {
	if slices.Contains(above, target) {
		return fmt.Errorf("%q: the symbolic link leads to a directory that contains the link", name)
	}
	entries, err := fs.ReadDir(r.root.FS(), target)
	if err != nil {
		return fmt.Errorf("%q: %w", name, cli.Cause(err))
	}
	// An interrupted checkout of a submodule leaves only .git.
	if name != "." && (len(entries) == 0 || (len(entries) == 1 && entries[0].Name() == ".git")) {
		return fmt.Errorf("%q: the directory is empty; check out its submodule, or remove it", name)
	}
	for _, e := range entries {
		if r.entries++; r.entries > maxEntries {
			return fmt.Errorf("it has more than the limit of %d files and directories", maxEntries)
		}
		child := path.Join(name, e.Name())
		if strings.HasPrefix(e.Name(), ".") {
			r.Skipped = append(r.Skipped, Skipped{child, "the name begins with a dot"})
			continue
		}
		childTarget, kind, unresolved := r.resolve(child, path.Join(target, e.Name()), e.Type())
		reason, err := r.Skip(child, kind.IsDir() || unresolved != nil) // a bad link may stand for a directory
		switch {
		case reason != "":
			r.Skipped = append(r.Skipped, Skipped{child, reason})
		case err != nil, unresolved != nil:
			err = cmp.Or(err, unresolved)
		case kind.IsDir():
			if err := r.directory(child, childTarget, append(above, target)); err != nil {
				return err
			}
		case kind.IsRegular():
			err = r.file(child, childTarget)
		default:
			err = errNotRegular
		}
		if err != nil {
			return fmt.Errorf("%q: %w", child, cli.Cause(err))
		}
	}
	return nil
}

var errNotRegular = errors.New("it is neither a regular file nor a directory")

// resolve returns an entry's target and type. If the entry is a
// symbolic link, those are the target and type of what the link leads to.
func (r *dirReader) resolve(name, target string, kind fs.FileMode) (string, fs.FileMode, error) {
	if kind&fs.ModeSymlink == 0 {
		return target, kind, nil
	}
	target, err := r.follow(name)
	if err != nil {
		return "", 0, err
	}
	r.links[name] = target
	info, err := r.root.Stat(target)
	if err != nil {
		return "", 0, err
	}
	return target, info.Mode(), nil
}

// follow returns the target of a symbolic link. [os.Root] could follow the link too, but rejects an
// absolute link even if the link stays in the directory.
func (r *dirReader) follow(name string) (string, error) {
	absolute, err := filepath.EvalSymlinks(filepath.Join(r.dir, name))
	if err != nil {
		return "", fmt.Errorf("cannot follow the symbolic link: %v", cli.Cause(err))
	}
	target, err := filepath.Rel(r.dir, absolute)
	if err != nil || !filepath.IsLocal(target) {
		return "", errors.New("the symbolic link leads out of the directory")
	}
	target = filepath.ToSlash(target)
	// A CI job's checkout can have credentials in .git, which -diff would print.
	if slices.Contains(strings.Split(strings.ToLower(target), "/"), ".git") {
		return "", errors.New("the symbolic link leads into .git")
	}
	return target, nil
}

// checkLinks returns an error if a symbolic link has a new target. Kubernetes updates a mounted
// ConfigMap by replacing a link, so the files that were read could belong to two versions.
func (r *dirReader) checkLinks() error {
	for name, target := range r.links {
		if now, err := r.follow(name); err != nil || now != target {
			return fmt.Errorf("%q: the symbolic link changed while the directory was being read; try again", name)
		}
	}
	return nil
}

func (r *dirReader) file(name, target string) error {
	// Without O_NONBLOCK, the call would hang if a FIFO had just replaced the file.
	file, err := r.root.OpenFile(target, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errNotRegular
	case info.Size() > r.MaxFileBytes:
		return fmt.Errorf("the file has %d bytes, and %s is %d", info.Size(), r.LimitName, r.MaxFileBytes)
	}
	if r.bytes += info.Size(); r.bytes > maxBytes {
		return fmt.Errorf("the files up to this one have %d bytes, and the limit is %d", r.bytes, maxBytes)
	}
	// Ask for one more byte than expected, to notice a file that is still being written.
	content := make([]byte, info.Size()+1)
	n, err := io.ReadFull(file, content)
	switch {
	case err != nil && err != io.EOF && err != io.ErrUnexpectedEOF:
		return err
	case int64(n) != info.Size():
		return errors.New("the file changed while it was being read; try again")
	}
	r.Files[name] = content[:n]
	return nil
}
