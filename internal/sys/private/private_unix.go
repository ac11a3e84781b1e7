//go:build unix

package private

import (
	"io/fs"
	"os"
)

// Create creates a file with the given mode, and opens it for writing. It fails if the file exists.
func Create(path string, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
}

// CreateTemp is [os.CreateTemp].
func CreateTemp(dir, pattern string) (*os.File, error) { return os.CreateTemp(dir, pattern) }

// Mkdir creates a directory that only its owner can use.
func Mkdir(path string) error { return os.Mkdir(path, 0o700) }

// RestrictDir does nothing, because each file in the directory has its own mode.
func RestrictDir(string) error { return nil }
