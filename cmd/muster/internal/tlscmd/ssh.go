package tlscmd

import (
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// runOn runs a shell script on a host with the user's SSH client. Without input, the script gets the
// user's terminal, so that sudo can ask for a password.
func runOn(streams cli.Streams, host, script string, input io.Reader) error {
	mode := "-T"
	if input == nil && cli.IsTerminal(streams.In) {
		mode, input = "-t", streams.In
	}
	command := exec.Command("ssh", mode, fmt.Sprintf("-oConnectTimeout=%.0f", sshTimeout.Seconds()), fmt.Sprintf("-oServerAliveInterval=%.0f", sshTimeout.Seconds()),
		"--", host, "sh -ec "+shellQuote(script))
	command.Stdin, command.Stdout, command.Stderr = input, cli.Underlying(streams.Out).(io.Writer), cli.Underlying(streams.Err).(io.Writer)
	if err := command.Run(); err != nil {
		return fmt.Errorf("ssh %s: %w", host, err)
	}
	return nil
}

func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, `'`, `'\''`) + "'" }
