package agentcmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// writePidFile writes the process ID to path, unless path is empty. The returned function removes
// the file if it still contains that ID. If path is a symbolic link, a device or a pipe, the ID is
// written to it or its target, and path itself is never replaced or removed.
func writePidFile(path string) (remove func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	// Use an absolute path, because the working directory may change before the file is removed.
	if path, err = filepath.Abs(path); err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	own := []byte(strconv.Itoa(os.Getpid()))
	place, err := atomicfile.Find(path)
	if err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	if place.Stream {
		return func() {}, writePidTo(path, own)
	}
	path = place.Path
	err = os.WriteFile(path, own, 0o644)
	if err == nil {
		err = os.Chmod(path, 0o644) // regardless of the umask and the previous mode
	}
	if err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	return func() {
		// Errors are ignored because the process is exiting.
		if content, err := os.ReadFile(path); err == nil && bytes.Equal(content, own) {
			_ = os.Remove(path)
		}
	}, nil
}

// writePidTo writes the process ID to a pipe or device without blocking.
func writePidTo(path string, own []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err == nil {
		_, err = file.Write(own)
		err = errors.Join(err, file.Close())
	}
	if errors.Is(err, syscall.ENXIO) {
		return fmt.Errorf("cannot write the pid file: the pipe %s has no reader", path)
	}
	if err != nil {
		return fmt.Errorf("cannot write the pid file: %w", err)
	}
	return nil
}
