package runcmd

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// TestMain runs a command instead of the tests if the binary has the name of the real program.
func TestMain(m *testing.M) {
	if name := os.Args[0]; name == "muster" || name == "consul" {
		os.Exit(cli.Root(Commands()).Run(name, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
	os.Exit(clitest.Main(m))
}

func runLine(stdin string, args ...string) clitest.Result {
	return clitest.Run(cli.Root(Commands()), stdin, args...)
}
