package logging

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// waitingStream writes to a device or pipe, and never drops lines. While a named pipe has no
// reader, a write waits for one, so a log collector can start late or restart. Close ends that
// wait. Only one goroutine may write.
type waitingStream struct {
	path string

	mu     sync.Mutex
	file   io.WriteCloser // nil until there is a reader
	closed bool
}

func openWaitingStream(path string) (io.WriteCloser, error) {
	s := &waitingStream{path: path}
	if err := s.open(); err != nil && !errors.Is(err, syscall.ENXIO) { // ENXIO: the pipe has no reader yet
		return nil, err
	}
	return s, nil
}

// open opens the path again, and replaces s.file. It closes the old descriptor only after opening
// the new one, so that the pipe keeps its unread lines.
func (s *waitingStream) open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return os.ErrClosed
	}
	file, err := openDevice(s.path)
	if err != nil {
		return err
	}
	if s.file != nil {
		_ = s.file.Close() // its reader is gone
	}
	s.file = file
	return nil
}

// Write writes b, which must consist of whole lines. After an error, it returns the number of bytes
// in the lines that were written completely.
func (s *waitingStream) Write(b []byte) (int, error) {
	for done := 0; done < len(b); {
		n, err := 0, error(errno.BrokenPipe)
		if s.file != nil {
			n, err = s.file.Write(firstLines(b[done:]))
		}
		done += n
		if _, own := s.file.(inherited); !own && errors.Is(err, errno.BrokenPipe) {
			err = s.awaitReader()
		}
		if err != nil {
			return bytes.LastIndexByte(b[:done], '\n') + 1, err
		}
	}
	return len(b), nil
}

// awaitReader blocks until the pipe has a reader, and reopens it. A missing pipe is not an error,
// because the new reader may delete and re-create it.
func (s *waitingStream) awaitReader() error {
	for {
		time.Sleep(readerRetry)
		if err := s.open(); !errors.Is(err, syscall.ENXIO) && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
}

// firstLines returns as many whole lines from the start of b as fit into one atomic pipe write. If
// the first line alone is too long, it returns that line.
func firstLines(b []byte) []byte {
	if end := bytes.LastIndexByte(b[:min(len(b), atomicBytes)], '\n'); end >= 0 {
		return b[:end+1]
	}
	return bytes.SplitAfterN(b, []byte{'\n'}, 2)[0]
}

// Close closes the file, and makes a waiting write fail.
func (s *waitingStream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
