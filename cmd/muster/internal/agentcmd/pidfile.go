package agentcmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/muster-sd/muster/agent/files"
)

// writePidFile writes the number of this process, and nothing else, to path; the
// returned function removes the file, unless it is another's by then. An empty
// path means no file. Links stay, and so do devices and pipes, which get the number
// as well.
func writePidFile(path string) (remove func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	// The agent may run with another working folder than it was started in.
	if path, err = filepath.Abs(path); err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	own := []byte(strconv.Itoa(os.Getpid()))
	place, err := files.Find(path)
	if err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	if place.Stream {
		return func() {}, writePidTo(path, own)
	}
	path = place.Path
	err = os.WriteFile(path, own, 0o644)
	if err == nil {
		err = os.Chmod(path, 0o644) // whatever the process's mask is, and the file was
	}
	if err != nil {
		return nil, fmt.Errorf("cannot write the pid file: %w", err)
	}
	return func() {
		// Nobody is left to tell of an error.
		if content, err := os.ReadFile(path); err == nil && bytes.Equal(content, own) {
			_ = os.Remove(path)
		}
	}, nil
}

// writePidTo writes the number to what is no plain file. It does not wait for anybody
// to read it.
func writePidTo(path string, own []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err == nil {
		_, err = file.Write(own)
		err = errors.Join(err, file.Close())
	}
	if errors.Is(err, syscall.ENXIO) {
		return fmt.Errorf("cannot write the pid file: nobody reads the pipe %s", path)
	}
	if err != nil {
		return fmt.Errorf("cannot write the pid file: %w", err)
	}
	return nil
}
