package logging

import (
	"bytes"
	"io"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// privateMode lets only the owner read a file.
const privateMode = 0o600

// OpenPrivate is like [OpenFile], for a log that must not lose lines silently, such as the audit
// log. Only the file's owner can read it, and the file never ends in a partial line. Writes to a
// device or pipe wait for a reader, and return their errors.
func OpenPrivate(cfg FileConfig) (io.WriteCloser, error) {
	place, err := atomicfile.Find(cfg.Path)
	if err != nil {
		return nil, err
	}
	if place.Stream {
		return openWaitingStream(cfg.Path)
	}
	file := &rotatedFile{cfg: cfg, private: true}
	return file, file.open()
}

// dropPartialLine truncates the file to remove an incomplete last line after a failed write.
// written holds the bytes that the write did store. It returns how many of them remain in the file.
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
