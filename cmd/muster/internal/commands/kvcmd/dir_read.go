package kvcmd

import (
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

// dirReader reads the files of a sync. Its methods take two paths, both relative to the directory:
// name is the path that becomes the key, and target is that path with all symbolic links resolved.
type dirReader struct {
	root     *os.Root
	dir      string // absolute, without symbolic links
	maxValue int64

	files map[string][]byte // by name
	links map[string]string // the target of each symbolic link, by name
	// entries and bytes count toward maxDirEntries and maxDirBytes.
	entries int
	bytes   int64
}

// readDir returns the contents of the files below dir, by their relative paths with slashes. It skips
// names that begin with a dot, and follows symbolic links that stay in dir.
//
// Any other entry that cannot be read is an error, as is a file of more than maxValue bytes. Skipping
// such an entry would make a sync delete the entry's keys.
func readDir(dir string, maxValue int64) (map[string][]byte, error) {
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
	r := &dirReader{root: root, dir: resolved, maxValue: maxValue, files: map[string][]byte{}, links: map[string]string{}}
	if err = r.directory(".", ".", nil); err == nil {
		err = r.checkLinks()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the directory %q: %w", dir, err)
	}
	return r.files, nil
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
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		if r.entries++; r.entries > maxDirEntries {
			return fmt.Errorf("it has more than the limit of %d files and directories", maxDirEntries)
		}
		child := path.Join(name, e.Name())
		childTarget, kind, err := r.resolve(child, path.Join(target, e.Name()), e.Type())
		switch {
		case err != nil:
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

// resolve validates the name of an entry, and returns the entry's target and type. If the entry is a
// symbolic link, those are the target and type of what the link leads to.
func (r *dirReader) resolve(name, target string, kind fs.FileMode) (string, fs.FileMode, error) {
	if fault := pathFault(name); fault != "" {
		return "", 0, errors.New(fault)
	}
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
	if slices.Contains(strings.Split(folded(target), "/"), ".git") {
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
	case info.Size() > r.maxValue:
		return fmt.Errorf("the file has %d bytes, and the agent's limits.kv_max_value_size is %d", info.Size(), r.maxValue)
	}
	if r.bytes += info.Size(); r.bytes > maxDirBytes {
		return fmt.Errorf("the files up to this one have %d bytes, and the limit is %d", r.bytes, maxDirBytes)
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
	r.files[name] = content[:n]
	return nil
}
