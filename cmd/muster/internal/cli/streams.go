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
	// AsConsul is set if the binary was invoked as consul. Output that scripts compare then uses that
	// name.
	AsConsul bool
	// program is the path by which the binary was invoked.
	program string
	// interrupts is shared by all copies and may be nil.
	interrupts *interrupts
}

// ProgramName returns "consul" or "muster", depending on how the binary was invoked.
func (s Streams) ProgramName() string {
	if s.AsConsul {
		return "consul"
	}
	return "muster"
}

// Invocation returns the binary's name as the user typed it, for commands that the user is to copy.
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

// ForLog returns streams for a long-running command, whose exit code must not depend on failed log
// writes.
func (s Streams) ForLog() Streams {
	s.Out = Underlying(s.Out).(io.Writer)
	return s
}
