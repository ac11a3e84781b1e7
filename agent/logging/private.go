package logging

import (
	"bytes"
	"io"

	"github.com/muster-sd/muster/agent/files"
)

// privateMode lets only the owner read a file.
const privateMode = 0o600

// OpenPrivate is like [OpenFile], for a log of which every line counts. Only the owner can read the file,
// it never ends in a partial line, and writes to a device or pipe wait for a reader and report their errors.
func OpenPrivate(cfg FileConfig) (io.WriteCloser, error) {
	place, err := files.Find(cfg.Path)
	if err != nil {
		return nil, err
	}
	if place.Stream {
		return openWaitingStream(cfg.Path)
	}
	file := &rotatedFile{cfg: cfg, private: true}
	return file, file.open()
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
