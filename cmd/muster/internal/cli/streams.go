package cli

import (
	"io"
	"path/filepath"
	"strings"
)

// Streams are where a command reads and writes. Results go to out; errors,
// warnings and notices go to err.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
	// AsConsul is whether the program was called consul: what scripts compare then
	// begins as they expect it.
	AsConsul bool
	// interrupts are shared by all copies. They may be nil.
	interrupts *interrupts
}

// ProgramName is what the program was called.
func (s Streams) ProgramName() string {
	if s.AsConsul {
		return "consul"
	}
	return "muster"
}

// calledConsul reports whether a path of the program ends in the name that
// installers and scripts know, by a link or by a copy.
func calledConsul(program string) bool {
	name := strings.ToLower(filepath.Base(program))
	return strings.TrimSuffix(name, ".exe") == "consul"
}

// ForLog are the streams of a process that goes on for long and prints its log: it
// does not fail for want of a place for that.
func (s Streams) ForLog() Streams {
	s.Out = Underlying(s.Out).(io.Writer)
	return s
}
