package snapshotcmd

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// standardStream is the argument that stands for standard input or output.
const standardStream = "-"

// openTarget opens path for writing if it names standard output, a pipe or a device. It returns nil
// if path is a regular file or does not exist.
func openTarget(path string, stdout io.Writer) (io.WriteCloser, error) {
	if path == standardStream || isOpen(path, stdout) {
		return nopWriteCloser{stdout}, nil
	}
	place, err := atomicfile.Find(path)
	if err != nil || !place.Stream {
		return nil, nil // creating the file will report the error later
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot write to %s: %w", path, cli.Cause(err))
	}
	return file, nil
}

// openSnapshot opens a snapshot file or standard input.
func openSnapshot(path string, stdin io.Reader) (io.ReadCloser, error) {
	if path == standardStream || isOpen(path, stdin) {
		return io.NopCloser(stdin), nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the snapshot: %w", err)
	}
	info, err := file.Stat()
	switch {
	case err == nil && info.IsDir():
		err = errors.New("it is a directory")
	case err == nil && info.Size() > maxArchive:
		err = fmt.Errorf("its size of %d bytes exceeds the limit of %d", info.Size(), int64(maxArchive))
	}
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("cannot read the snapshot %s: %w", path, err)
	}
	return file, nil
}

// isOpen reports whether path refers to stream, as /dev/stdout does. Such a path must not be
// reopened: that fails for a socket and resets the offset of a file.
func isOpen(path string, stream any) bool {
	file, ok := cli.Underlying(stream).(*os.File)
	if !ok {
		return false
	}
	own, err := file.Stat()
	there, err2 := os.Stat(path)
	return err == nil && err2 == nil && os.SameFile(own, there)
}

// nopWriteCloser is a writer whose Close does nothing.
type nopWriteCloser struct{ io.Writer }

// Close leaves the stream open.
func (nopWriteCloser) Close() error { return nil }
