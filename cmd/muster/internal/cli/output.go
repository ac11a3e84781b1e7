package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// output is standard output. It remembers the first error, so that no command has
// to look at each line that it prints.
type output struct {
	io.Writer
	failed error
}

// Write satisfies io.Writer.
func (r *output) Write(text []byte) (int, error) {
	n, err := r.Writer.Write(text)
	if err != nil && r.failed == nil {
		r.failed = err
	}
	return n, err
}

// check is the exit code of a command that ended with code: if it succeeded, but what
// it printed was lost, it failed.
func (r *output) check(code int, stderr io.Writer) int {
	if code != ExitOK || r.failed == nil {
		return code
	}
	return report(stderr, fmt.Errorf("cannot write to standard output: %w", Cause(r.failed)))
}

// Underlying is the stream that results go to, or the stream itself.
func Underlying(stream any) any {
	if r, ok := stream.(*output); ok {
		return r.Writer
	}
	return stream
}

// Printable is a text on one line, without what would do something to the terminal.
func Printable(text string) string {
	quoted := strconv.Quote(text)
	return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(quoted[1 : len(quoted)-1])
}

// Cause is why something could not be done with a file, without the name of the
// file, which may be one that nobody typed.
func Cause(err error) error {
	var ofPath *fs.PathError
	var ofLink *os.LinkError
	switch {
	case errors.As(err, &ofPath):
		return ofPath.Err
	case errors.As(err, &ofLink):
		return ofLink.Err
	}
	return err
}

// CountingWriter counts what it passes on, and keeps the error that ended that.
type CountingWriter struct {
	W   io.Writer
	N   int64
	Err error
}

// Write passes something on.
func (s *CountingWriter) Write(p []byte) (int, error) {
	n, err := s.W.Write(p)
	s.N, s.Err = s.N+int64(n), err
	return n, err
}
