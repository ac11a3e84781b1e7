package logging

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// stream is a log destination that is a device, a pipe, or one of the process's descriptors, such
// as /dev/stdout. It is never rotated. Lines are dropped while there is no reader.
type stream struct {
	path string
	file io.WriteCloser // nil until there is a reader; only the queue's goroutine uses it
}

func openStream(cfg FileConfig) (*Queue, error) {
	s := &stream{path: cfg.Path}
	if err := s.open(); err != nil && !errors.Is(err, syscall.ENXIO) { // ENXIO: the pipe has no reader yet
		return nil, err
	}
	return queueFile(s, cfg), nil
}

// openDevice opens a device or pipe for writing. It does not wait for a reader, and does not make a
// terminal the process's controlling terminal.
//
// If path is standard output or standard error, the existing descriptor is used. Opening the path
// again would fail for a socket, as under systemd, and two descriptors would interleave or
// overwrite each other's lines.
func openDevice(path string) (io.WriteCloser, error) {
	about, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	for _, f := range []*os.File{os.Stdout, os.Stderr} {
		if own, err := f.Stat(); err == nil && os.SameFile(about, own) {
			return inherited{f}, nil
		}
	}
	if about.Mode().Type() == fs.ModeSocket {
		return nil, fmt.Errorf("%s is a socket, which cannot be opened as a file", path)
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
}

// inherited wraps standard output or standard error, which the log must not close.
type inherited struct{ io.Writer }

// Close does nothing, because other parts of the process still use the descriptor.
func (inherited) Close() error { return nil }

func (s *stream) open() error {
	f, err := openDevice(s.path)
	if err == nil {
		s.file = f
	}
	return err
}

// Write writes one line. If the pipe's reader has gone, Write tries to reopen the path for every
// line, because a new reader may have arrived, possibly on a re-created pipe.
//
// The old descriptor stays open until reopening succeeds. A reader that opens the pipe in the
// meantime therefore finds a writer, instead of reading end-of-file.
func (s *stream) Write(b []byte) (int, error) {
	before := s.file
	if before != nil {
		if n, err := before.Write(b); err == nil {
			return n, nil
		}
	}
	if err := s.open(); err != nil {
		return 0, err
	}
	if before != nil {
		_ = before.Close() // an error could only be reported to this very log
	}
	return s.file.Write(b)
}

// Close closes the descriptor, if there is one.
func (s *stream) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
