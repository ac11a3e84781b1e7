// Package files replaces files atomically, and preserves symbolic links, devices and
// pipes.
package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// maxLinks is how many links may follow each other, as many as Linux follows. More
// are a circle.
const maxLinks = 40

// Place is where the content behind a path stands.
type Place struct {
	// Path is the file that links lead to. It need not be there yet, but its folder
	// is. Another file can be renamed to it, unless Stream is set.
	Path string
	// Stream is whether the path leads to what can only be opened: a device, a pipe,
	// a socket, or, as /dev/stdout does, to what a process has open.
	Stream bool
}

// Find follows the links of a path.
func Find(path string) (Place, error) {
	if about, err := os.Stat(path); err == nil && !about.Mode().IsRegular() && !about.IsDir() {
		return Place{Path: path, Stream: true}, nil
	}
	at := path
	for range maxLinks {
		// The folder is resolved first: what a link says is relative to it.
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
		if err != nil { // it is no link, or not there
			return Place{Path: filepath.Join(folder, name)}, nil
		}
		if at = target; !filepath.IsAbs(target) {
			at = folder + string(filepath.Separator) + target
		}
	}
	return Place{}, &fs.PathError{Op: "follow", Path: path, Err: syscall.ELOOP}
}

// Replace writes the file behind a path so that after a crash it is there whole, as
// it was or as it is to be. Until then its name is followed by unfinished, in which
// a star stands for digits.
func Replace(path, unfinished string, content []byte, mode fs.FileMode) error {
	place, err := Find(path)
	if err != nil {
		return err
	}
	if place.Stream {
		return fmt.Errorf("cannot replace %s: it is not a regular file", path)
	}
	written, err := WriteBeside(place.Path, unfinished, content, mode)
	if err != nil {
		return err
	}
	if err := os.Rename(written, place.Path); err != nil {
		return errors.Join(err, os.Remove(written))
	}
	return SyncFolder(filepath.Dir(place.Path))
}

// WriteBeside is the first half of Replace, for those who replace several files together:
// it writes what a file is to be to the disk, and returns the path to rename to that file.
// It follows no links.
func WriteBeside(path, unfinished string, content []byte, mode fs.FileMode) (written string, err error) {
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+unfinished)
	if err != nil {
		return "", err
	}
	_, err = file.Write(content)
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

// SyncFolder makes the names in a folder outlast a crash of the machine. Windows keeps a journal
// of names, and refuses to sync a folder.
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
