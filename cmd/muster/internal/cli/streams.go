package cli

import (
	"cmp"
	"io"
	"path/filepath"
	"strings"
)

// Streams are the standard streams of a command. Results go to Out; errors, warnings and notices
// go to Err.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
	// AsConsul is set if the binary was invoked under the name consul. Output that scripts may
	// compare with Consul's then uses that name too.
	AsConsul bool
	// program is the path by which the binary was invoked.
	program string
}

// ProgramName returns "consul" or "muster", depending on how the binary was invoked.
func (s Streams) ProgramName() string {
	if s.AsConsul {
		return "consul"
	}
	return "muster"
}

// Invocation returns the binary's name or path as the user typed it. Use it in suggested command
// lines that the user is meant to copy.
func (s Streams) Invocation() string {
	if strings.Contains(s.program, " ") {
		return `"` + s.program + `"`
	}
	return cmp.Or(s.program, s.ProgramName())
}

// calledConsul reports whether the binary was invoked as consul.
func calledConsul(program string) bool {
	name := strings.ToLower(filepath.Base(program))
	return strings.TrimSuffix(name, ".exe") == "consul"
}

// ForLog returns the streams for a long-running command that writes a log. Their Out is the plain
// standard output, so a failed write does not change the exit code, and control characters are not
// escaped.
func (s Streams) ForLog() Streams {
	s.Out = Underlying(s.Out).(io.Writer)
	return s
}
