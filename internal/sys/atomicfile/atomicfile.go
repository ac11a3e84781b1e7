// Package atomicfile replaces files atomically, and preserves symbolic links, devices and
// pipes.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/muster-sd/muster/internal/sys/private"
)

// maxLinks is the longest chain of symbolic links that is followed, as in Linux. A longer chain is
// treated as a loop.
const maxLinks = 40

// Place describes what a path refers to, after following symbolic links.
type Place struct {
	// Path is the final target of the links. The file may not exist yet, but its directory does.
	// Unless Stream is set, it is safe to rename another file to this path.
	Path string
	// Stream is true if the path can only be opened, and must not be replaced. That applies to a
	// device, a pipe, a socket, and a process's open descriptor, such as /dev/stdout.
	Stream bool
}

// Find follows the symbolic links in path, and describes their target.
func Find(path string) (Place, error) {
	if about, err := os.Stat(path); err == nil && !about.Mode().IsRegular() && !about.IsDir() {
		return Place{Path: path, Stream: true}, nil
	}
	at := path
	for range maxLinks {
		// Resolve the directory first, because a relative link target starts from there.
		folder, name := filepath.Split(at)
		if folder == "" {
			folder = "."
		}
		folder, err := filepath.EvalSymlinks(folder)
		if err != nil {
			return Place{}, err
		}
		if strings.HasPrefix(folder, "/proc/") || folder == "/dev/fd" {
			return Place{Path: path, Stream: true}, nil
		}
		target, err := os.Readlink(filepath.Join(folder, name))
		if err != nil { // not a link, or the file does not exist
			return Place{Path: filepath.Join(folder, name)}, nil
		}
		if at = target; !filepath.IsAbs(target) {
			at = folder + string(filepath.Separator) + target
		}
	}
	return Place{}, &fs.PathError{Op: "follow", Path: path, Err: syscall.ELOOP}
}

// Replace atomically replaces the file that path refers to, following symbolic links. After a
// crash, the file has either its old or its new content.
//
// The content is first written to a temporary file, whose name is the file's name followed by the
// suffix unfinished. A "*" in that suffix is replaced by random digits.
func Replace(path, unfinished string, content []byte, mode fs.FileMode) error {
	return ReplaceFunc(path, unfinished, writeAll(content), mode)
}

// ReplaceFunc is like [Replace], but calls write to produce the content, which therefore need not
// fit in memory. The writer is not buffered. If write returns an error, the file stays unchanged.
func ReplaceFunc(path, unfinished string, write func(io.Writer) error, mode fs.FileMode) error {
	place, err := Find(path)
	if err != nil {
		return err
	}
	if place.Stream {
		return fmt.Errorf("cannot replace %s: it is not a regular file", path)
	}
	written, err := writeBeside(place.Path, unfinished, write, mode)
	if err != nil {
		return err
	}
	if err := os.Rename(written, place.Path); err != nil {
		return errors.Join(err, os.Remove(written))
	}
	return SyncFolder(filepath.Dir(place.Path))
}

// WriteBeside is the first half of [Replace], for callers that replace several files together. It
// writes content to a temporary file next to path, syncs it, and returns its path. The caller must
// then rename it to path. Symbolic links are not followed.
func WriteBeside(path, unfinished string, content []byte, mode fs.FileMode) (written string, err error) {
	return writeBeside(path, unfinished, writeAll(content), mode)
}

// writeAll returns a function that writes content.
func writeAll(content []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}
}

func writeBeside(path, unfinished string, write func(io.Writer) error, mode fs.FileMode) (written string, err error) {
	create := private.CreateTemp
	if private.IsPublic(mode) {
		create = os.CreateTemp
	}
	file, err := create(filepath.Dir(path), filepath.Base(path)+unfinished)
	if err != nil {
		return "", err
	}
	err = write(file)
	if err == nil {
		err = file.Chmod(mode)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// SyncFolder syncs a directory, so that files created or renamed in it survive a crash of the
// machine. It does nothing on Windows, which journals directory changes and refuses to sync a
// directory.
func SyncFolder(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}
