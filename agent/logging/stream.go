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
// as /dev/stdout. It is never rotated, and never blocks the agent. Lines are dropped while the
// reader is too slow, or while there is no reader.
type stream struct {
	*queue
	path string
	file io.WriteCloser // nil until there is a reader; only the queue's goroutine uses it
}

func openStream(cfg FileConfig) (*stream, error) {
	s := &stream{path: cfg.Path}
	if err := s.open(); err != nil && !errors.Is(err, syscall.ENXIO) { // ENXIO: the pipe has no reader yet
		return nil, err
	}
	s.queue = newQueue(s.write, s.end, func(n int) line { return line{text: string(droppedLine(n, cfg.JSON))} })
	return s, nil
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

// Write queues one message.
func (s *stream) Write(b []byte) (int, error) {
	s.put(line{text: string(b)})
	return len(b), nil
}

// write writes one line. If the pipe's reader has gone, write tries to reopen the path for every
// line, because a new reader may have arrived, possibly on a re-created pipe.
//
// The old descriptor stays open until reopening succeeds. A reader that opens the pipe in the
// meantime therefore finds a writer, instead of reading end-of-file.
func (s *stream) write(l line) {
	before := s.file
	if before != nil {
		if _, err := io.WriteString(before, l.text); err == nil {
			return
		}
	}
	if s.open() != nil {
		return
	}
	if before != nil {
		_ = before.Close() // an error could only be reported to this very log
	}
	_, _ = io.WriteString(s.file, l.text) // if the new reader has gone too, drop the line
}

func (s *stream) end() {
	if s.file != nil {
		_ = s.file.Close() // an error could only be reported to this very log
		s.file = nil
	}
}
