package agentcmd

import (
	"io"
	"os"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// EnvExitWithInput is an environment variable that makes an agent exit as soon as its standard
// input is closed. "muster demo" sets it, and keeps the other end of the pipe open. If the demo is
// killed, its agents therefore exit too, on any platform.
const EnvExitWithInput = "MUSTER_EXIT_WITH_STDIN"

// exitWithInput makes the process exit when in reaches its end, if [EnvExitWithInput] is set.
func exitWithInput(in io.Reader) {
	if os.Getenv(EnvExitWithInput) == "" {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, in)
		os.Exit(cli.ExitFailed)
	}()
}
