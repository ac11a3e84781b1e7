package agentcmd

import (
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// EnvExitWithInput makes an agent exit as soon as its standard input ends. "muster demo" sets it and holds
// the other end of a pipe, so that on any platform its agents end when it is killed.
const EnvExitWithInput = "MUSTER_EXIT_WITH_STDIN"

// exitWithInput applies that variable.
func exitWithInput(in io.Reader) {
	if os.Getenv(EnvExitWithInput) == "" {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, in)
		os.Exit(cli.ExitFailed)
	}()
}
