package clustercmd

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m)) }

func runLine(stdin string, args ...string) clitest.Result {
	return clitest.Run(cli.Root(Commands()), stdin, args...)
}
