package clitest

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// Main runs the tests of a package with [testenv.Run], and returns the exit code. It sets SHELL to
// /bin/sh, so that the tests do not depend on the user's shell.
func Main(m *testing.M) int {
	os.Setenv("SHELL", "/bin/sh") // the tests use POSIX shell syntax
	return testenv.Run(m)
}

// Program is the root of a command tree.
type Program interface {
	Run(program string, args []string, stdin io.Reader, stdout, stderr io.Writer) int
}

// Run runs a command line in the test's process.
func Run(p Program, stdin string, args ...string) Result {
	var out, err Buffer
	code := p.Run("muster", args, strings.NewReader(stdin), &out, &err)
	return Result{Out: out.String(), Err: err.String(), Code: code}
}
