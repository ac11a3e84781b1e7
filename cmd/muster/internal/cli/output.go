package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// output wraps standard output and records the first write error, so that commands need not check
// each write.
type output struct {
	io.Writer
	failed error
}

// Write satisfies io.Writer.
func (r *output) Write(text []byte) (int, error) {
	n, err := r.Writer.Write(text)
	r.failed = cmp.Or(r.failed, err)
	return n, err
}

// check returns the command's final exit code. If the command succeeded but a write to standard
// output failed, it prints that error and returns the exit code of a failure.
func (r *output) check(code int, stderr io.Writer) int {
	if code != ExitOK || r.failed == nil {
		return code
	}
	return report(stderr, fmt.Errorf("cannot write to standard output: %w", Cause(r.failed)))
}

// Underlying returns the stream that [Streams.Out] wraps, for callers that need the actual file. It
// returns any other stream unchanged.
func Underlying(stream any) any {
	if e, ok := stream.(*escaper); ok {
		stream = e.to
	}
	if r, ok := stream.(*output); ok {
		return r.Writer
	}
	return stream
}

// Printable escapes newlines and terminal control characters.
func Printable(text string) string {
	quoted := strconv.Quote(text)
	return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(quoted[1 : len(quoted)-1])
}

// Cause returns the error that a file error wraps, without the path, which may be that of a
// temporary file that the user does not know. It returns other errors unchanged.
func Cause(err error) error {
	if ofPath, ok := errors.AsType[*fs.PathError](err); ok {
		return ofPath.Err
	}
	if ofLink, ok := errors.AsType[*os.LinkError](err); ok {
		return ofLink.Err
	}
	return err
}

// CountingWriter counts the bytes written to W and records the result of the last write.
type CountingWriter struct {
	W   io.Writer
	N   int64
	Err error
}

// Write implements [io.Writer].
func (s *CountingWriter) Write(p []byte) (int, error) {
	n, err := s.W.Write(p)
	s.N, s.Err = s.N+int64(n), err
	return n, err
}
