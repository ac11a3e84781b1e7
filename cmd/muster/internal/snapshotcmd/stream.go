package snapshotcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// standardStream is the argument that stands for standard input or output.
const standardStream = "-"

// openTarget opens what an archive is to be written to at once: standard output, a
// pipe or a device. It returns nil for a plain file, or one that is to be made.
func openTarget(path string, stdout io.Writer) (io.WriteCloser, error) {
	if path == standardStream || isOpen(path, stdout) {
		return keptOpen{stdout}, nil
	}
	place, err := files.Find(path)
	if err != nil || !place.Stream {
		return nil, nil // an error is told when the file is made
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot write to %s: %w", path, cli.Cause(err))
	}
	return file, nil
}

// openArchive opens what an archive is read from: standard input, or a file of any
// kind that can be one.
func openArchive(path string, stdin io.Reader) (io.ReadCloser, error) {
	if path == standardStream || isOpen(path, stdin) {
		return io.NopCloser(stdin), nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the snapshot: %w", err)
	}
	about, err := file.Stat()
	switch {
	case err == nil && about.IsDir():
		err = errors.New("it is a folder")
	case err == nil && about.Size() > maxArchive:
		err = fmt.Errorf("its %d bytes are more than the limit of %d", about.Size(), int64(maxArchive))
	}
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("cannot read the snapshot %s: %w", path, err)
	}
	return file, nil
}

// isOpen reports whether a path leads to what a stream of this process is, as
// /dev/stdout does. It is not opened once more then: a socket could not be, and a
// file would be written from its beginning.
func isOpen(path string, stream any) bool {
	file, ok := cli.Underlying(stream).(*os.File)
	if !ok {
		return false
	}
	own, err := file.Stat()
	there, err2 := os.Stat(path)
	return err == nil && err2 == nil && os.SameFile(own, there)
}

// keptOpen is a stream that others go on to use.
type keptOpen struct{ io.Writer }

// Close leaves the stream open.
func (keptOpen) Close() error { return nil }

// countingReader counts the bytes that are read.
type countingReader struct {
	io.Reader
	n *atomic.Int64
}

// Read satisfies io.Reader.
func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n.Add(int64(n))
	return n, err
}
