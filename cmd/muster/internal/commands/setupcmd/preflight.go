package setupcmd

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// checkScript is the shell script that asks a host whether it would accept the new files.
const checkScript = `sudo muster setup host -check "$dir"`

// preflight asks the named hosts whether they would accept their new files, and returns an error if
// any host refuses. It changes no host and sends no secrets. The map unreached holds the reason for
// each host that could not be asked.
func (d *deployment) preflight(streams cli.Streams, names []string) (unreached map[string]error, err error) {
	if err := recordRevision(d.dir); err != nil {
		return nil, err
	}
	unreached = map[string]error{}
	for _, name := range names {
		public, err := readFiles(d.path(name), "tls/"+name+caSuffix, "tls/"+name+".pem", agentHistory)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(streams.Out, "==> Checking %s\n", name)
		err = runWithFiles(streams, name, append(public, file{name: mainConfig}), checkScript)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == int(exitRefused) {
			return nil, cli.WithAdvice(fmt.Errorf("%s refuses the files in %s, so no host was updated", name, d.dir),
				"Follow the host's advice above, if there is any. Otherwise:\n"+currentCopyAdvice)
		}
		if err != nil {
			unreached[name] = err
		}
	}
	return unreached, nil
}

// checkCurrent asks the servers, other than the one named except, whether they accept the
// directory's files. It returns an error if a server refuses them, as happens when the directory is
// an outdated copy.
func (d *deployment) checkCurrent(streams cli.Streams, except string) error {
	servers := without(d.servers(), except)
	unreached, err := d.preflight(streams, servers)
	if len(unreached) > 0 && len(unreached) == len(servers) {
		fmt.Fprintf(streams.Err, "Warning: cannot verify that %s is current, because the check over SSH failed on %s.\n", d.dir, strings.Join(servers, ", "))
	}
	return err
}
