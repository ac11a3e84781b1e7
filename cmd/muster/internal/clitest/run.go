package clitest

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

// Main runs the tests of a package without the user's MUSTER_ and CONSUL_ environment variables,
// and returns the exit code. It keeps the variable that selects the long tests.
func Main(m *testing.M) int {
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(setting, "=")
		if strings.HasPrefix(name, "MUSTER_") && name != "MUSTER_TEST_LONG" || strings.HasPrefix(name, "CONSUL_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("SHELL", "/bin/sh") // the tests use POSIX shell syntax
	return parallel.Run(m)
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
