package setupcmd

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// checkScript is the shell script that asks a host whether it would accept the new files. Releases
// before 0.6 lack "setup host -check". On such a host, the script instead tests that the installed
// CA file, if any, contains one of the CA certificates in the new files.
const checkScript = `if muster setup host -h 2>&1 | grep -q -e -check; then sudo muster setup host -check "$dir"; ` +
	`else sudo sh -c 'test ! -e "$1" || grep -qFf "$2" "$1" || exit %d' sh %s "$dir/signatures"; fi`

// keyScript exits with exitUnknownKey if the Muster release on the host does not know the
// configuration key in probe.hcl. Without this test, the agent would reject the new files only at
// its next reload or start.
const (
	keyScript      = ` && if muster validate "$dir/probe.hcl" 2>&1 | grep -q %s; then exit %d; fi`
	exitUnknownKey = 4
)

var errUnknownKey = errors.New("its Muster release does not know " + fallbackKey + ", which " + mainConfig + " sets; upgrade its package first")

// preflight asks the named hosts whether they would accept their new files, and returns an error if
// any host refuses. It changes no host and sends no secrets. The map unreached holds the reason for
// each host that could not be asked, or whose release is too old.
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
		ca := "tls/" + name + caSuffix
		public = append(public, file{name: mainConfig}, file{"signatures", parseBundle(contentOf(public, ca)).signatures()})
		script := fmt.Sprintf(checkScript, int(exitRefused), shellQuote(configDir+"/"+ca))
		settings, err := readOptional(d.path(name, mainConfig))
		if err != nil {
			return nil, err
		}
		if stringSetting(settings, fallbackKey) != "" {
			public = append(public, file{"probe.hcl", fmt.Appendf(nil, "%s = \"1s\"\n", fallbackKey)})
			script += fmt.Sprintf(keyScript, fallbackKey, exitUnknownKey)
		}
		fmt.Fprintf(streams.Out, "==> Checking %s\n", name)
		err = runWithFiles(streams, name, public, script)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == int(exitRefused) {
			return nil, cli.WithAdvice(fmt.Errorf("%s refuses the files in %s, so no host was updated", name, d.dir),
				"Follow the host's advice above, if there is any. Otherwise:\n"+currentCopyAdvice)
		} else if ok && exit.ExitCode() == exitUnknownKey {
			err = errUnknownKey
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
