package logging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/muster-sd/muster/agent/files"
)

// privateMode lets only the owner read a file.
const privateMode = 0o600

// OpenPrivate is like [OpenFile], for a log of which every line counts. Only the owner can read the file,
// it never ends in a partial line, it is created again if it is moved, and writes to a device or pipe block and report their errors.
func OpenPrivate(cfg FileConfig) (io.WriteCloser, error) {
	place, err := files.Find(cfg.Path)
	if err != nil {
		return nil, err
	}
	if place.Stream {
		return os.OpenFile(cfg.Path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	}
	file := &rotatedFile{cfg: cfg, private: true}
	return file, file.open()
}

// moved reports whether another program has renamed or deleted the open file.
func (l *rotatedFile) moved() bool {
	named, err := os.Stat(l.path)
	open, openErr := l.file.Stat()
	return errors.Is(err, fs.ErrNotExist) || err == nil && openErr == nil && !os.SameFile(named, open)
}

// reopen replaces the open file with the one at the configured path.
func (l *rotatedFile) reopen() error {
	old := l.file
	if err := l.open(); err != nil {
		return fmt.Errorf("cannot open the log file again: %w", err)
	}
	return old.Close()
}

// dropPartialLine removes the incomplete line at the end of what a failed write has written, and returns
// the number of bytes that remain.
func (l *rotatedFile) dropPartialLine(written []byte) (int, error) {
	kept := bytes.LastIndexByte(written, '\n') + 1
	if kept == len(written) {
		return kept, nil
	}
	info, err := l.file.Stat()
	if err != nil {
		return kept, err
	}
	return kept, l.file.Truncate(info.Size() - int64(len(written)-kept))
}
