package logging

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// stream is a log file that is a device, a pipe, or a descriptor of the process such
// as /dev/stdout. It is never rotated, and the agent does not wait for its reader:
// lines that a reader does not take in time are dropped, and so are all lines while
// there is no reader.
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

// openDevice opens a device or pipe without waiting for a reader, and without making a terminal the
// controlling one of this process.
//
// Standard output and error are not opened again. That fails if they are sockets, as under systemd, and
// two descriptors would mix or overwrite each other's lines.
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

// inherited is standard output or error.
type inherited struct{ io.Writer }

// Close leaves the descriptor open for its other users.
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

// write writes one line. After its reader has gone, it tries to open the file again
// for each line, because another reader may have come, also to a pipe that was made anew.
// Until one has, the old end stays open: who opens the pipe meanwhile finds a writer, and
// not the end of the log.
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
		_ = before.Close() // the log itself is where this would be reported
	}
	_, _ = io.WriteString(s.file, l.text) // a reader that has gone by now misses nothing
}

func (s *stream) end() {
	if s.file != nil {
		_ = s.file.Close() // as above
		s.file = nil
	}
}
