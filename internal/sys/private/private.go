// Package private creates files and directories that other users cannot read.
//
// On Unix, a file's mode does that. Windows ignores modes, and lets a new file inherit the access
// list of its directory, which often admits all users. On Windows, this package therefore sets an
// access list that admits only the current user, the administrators and the system.
package private

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// IsPublic reports whether a mode lets all users read a file.
func IsPublic(mode fs.FileMode) bool { return mode&0o004 != 0 }

// MkdirAll is like [Mkdir], but also creates missing parents, and accepts a directory that exists.
func MkdirAll(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(path, 0o700) // accepts an existing directory, or names the obstacle
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return Mkdir(path)
}
