package setupcmd

import (
	"bufio"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// sshCommand returns a command that runs a shell script on host through the user's SSH client. mode
// is "-t" to allocate a terminal, or "-T" for none.
func sshCommand(streams cli.Streams, mode, host, script string) *exec.Cmd {
	command := exec.Command("ssh", mode, fmt.Sprintf("-oConnectTimeout=%.0f", sshTimeout.Seconds()), fmt.Sprintf("-oServerAliveInterval=%.0f", sshTimeout.Seconds()),
		"--", host, "sh -ec "+shellQuote(script))
	command.Stderr = cli.Underlying(streams.Err).(io.Writer)
	return command
}

// runOn runs a shell script on a host. Without input, the script gets the user's terminal, so that sudo
// can ask for a password.
func runOn(streams cli.Streams, host, script string, input io.Reader) error {
	mode := "-T"
	if input == nil && cli.IsTerminal(streams.In) {
		mode, input = "-t", streams.In
	}
	command := sshCommand(streams, mode, host, script)
	command.Stdin, command.Stdout = input, cli.Underlying(streams.Out).(io.Writer)
	if err := command.Run(); err != nil {
		return fmt.Errorf("ssh %s: %w", host, err)
	}
	return nil
}

// runWithFiles runs a script on a host, with the files in the temporary directory $dir. The shell that creates the
// directory also removes it, so that a failed connection leaves no keys behind.
func runWithFiles(streams cli.Streams, host string, sent []file, script string) error {
	archive, err := pack(sent)
	if err != nil {
		return err
	}
	name := `dir="${TMPDIR:-/tmp}/muster-push-` + rand.Text() + `"; `
	unpack := name + fmt.Sprintf(`umask 077; trap 'rm -rf "$dir"' EXIT; trap "exit 1" HUP INT PIPE TERM; mkdir "$dir"; head -c %d | tar -xmf - -C "$dir"; `, archive.Len())
	if !cli.IsTerminal(streams.In) {
		return runOn(streams, host, unpack+script, archive)
	}
	// sudo may need the terminal, but an SSH connection with a terminal cannot carry the archive.
	// Send the files over a second connection, and keep it open while the script runs.
	release, err := holdOpen(streams, host, unpack, archive)
	if err != nil {
		return fmt.Errorf("ssh %s: %w", host, err)
	}
	defer release()
	return runOn(streams, host, name+script, nil)
}

// holdOpen runs a script, and keeps its shell alive until release is called or this process exits.
func holdOpen(streams cli.Streams, host, script string, input io.Reader) (release func() error, err error) {
	const ready = "muster-ready"
	command := sshCommand(streams, "-T", host, script+"echo "+ready+"; cat >/dev/null")
	in, inErr := command.StdinPipe()
	out, outErr := command.StdoutPipe()
	if err := errors.Join(inErr, outErr, command.Start()); err != nil {
		return nil, err
	}
	release = func() error {
		_ = in.Close()
		return command.Wait()
	}
	_, _ = io.Copy(in, input) // a failure shows in the command's exit status
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasSuffix(lines.Text(), ready) { // a login script may print other text
			return release, nil
		}
	}
	if err := release(); err != nil {
		return nil, err
	}
	return nil, io.ErrUnexpectedEOF
}

func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, `'`, `'\''`) + "'" }
