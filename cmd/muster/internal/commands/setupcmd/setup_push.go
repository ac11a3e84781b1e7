package setupcmd

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// receiptsDir holds, for each agent, a digest of the TLS files that were last installed on its host.
const receiptsDir = "push.receipts"

// These shell scripts run on a remote host. $dir is a temporary directory with the agent's files.
const (
	installScript = `sudo muster setup host "$dir"; `
	forceScript   = `sudo muster setup host -force "$dir"; `
	reloadScript  = "sudo systemctl try-reload-or-restart muster"
)

func setupPushCommand() *cli.Command {
	return &cli.Command{
		Name:      "push",
		Summary:   "Install the generated configuration on the hosts over SSH",
		Arguments: "DIR [NAME...]",
		MinArgs:   1, MaxArgs: -1,
		Details: `For each agent in DIR, or each NAME, connects with "ssh NAME", runs "sudo muster setup
host" on a temporary copy of DIR/NAME, and reloads the agent if it is running. Set user
names and addresses in ~/.ssh/config.

The command first checks all hosts. If any host finds that the files in DIR are outdated
or belong to another cluster, the command changes no host. If a host fails for another
reason, the other hosts are still updated.`,
		Examples: []cli.Example{{Description: "Renew and install all certificates", Line: "muster tls renew cluster && muster setup push cluster"}},
		New:      func() cli.Runner { return &setupPushRunner{} },
	}
}

type setupPushRunner struct{ force bool }

func (r *setupPushRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.force, "force", false, "Install files that are outdated or belong to another cluster. This can disconnect the agents.")
}

func (r *setupPushRunner) Run(streams cli.Streams, args []string) error {
	names := args[1:]
	d, err := openDeployment(args[0], names...)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = d.agents
	}
	if !r.force {
		return d.pushAll(streams, names)
	}
	if err := recordRevision(d.dir); err != nil {
		return err
	}
	return d.pushError("push -force", d.pushEach(streams, names, nil, forceScript+reloadScript), len(names))
}

// pushAll installs the current files on the hosts of the named agents, and reloads those agents. It
// first asks the hosts whether they accept the files, and changes no host if any refuses.
func (d *deployment) pushAll(streams cli.Streams, names []string) error {
	unreached, err := d.preflight(streams, names)
	if err != nil {
		return err
	}
	return d.pushError("push", d.pushEach(streams, names, unreached, installScript+reloadScript), len(names))
}

// updateServers pushes the current files to all servers other than the one named except. The
// servers then know the newest revision, and refuse older copies of the directory. A failure is
// only a warning, because the calling commands must work while a server is down.
func (d *deployment) updateServers(streams cli.Streams, except string) {
	if err := d.pushAll(streams, without(d.servers(), except)); err != nil {
		fmt.Fprintf(streams.Err, "Warning: not all servers have this change: %v.\nFix the cause, and run: muster setup push %s\n", err, shellQuote(d.dir))
	}
}

func (d *deployment) pushError(command string, failed []string, total int) error {
	if len(failed) == 0 {
		return nil
	}
	return cli.WithAdvice(fmt.Errorf("%d of %d hosts were not updated", len(failed), total),
		fmt.Sprintf("To try them again, run: muster setup %s %s %s\n", command, shellQuote(d.dir), strings.Join(failed, " ")))
}

// pushEach pushes to each named host, except the hosts in unreached. It returns the names of all
// hosts that were not updated.
func (d *deployment) pushEach(streams cli.Streams, names []string, unreached map[string]error, script string, more ...file) (failed []string) {
	for _, name := range names {
		err := unreached[name]
		if err == nil {
			err = d.push(streams, name, script, more...)
		}
		if err != nil {
			fmt.Fprintf(streams.Err, "Cannot update %s: %v\n", name, err)
			failed = append(failed, name)
		}
	}
	return failed
}

// push copies an agent's directory to its host, and runs the script that installs it.
func (d *deployment) push(streams cli.Streams, name, script string, more ...file) error {
	generated, err := readAgentFiles(d.path(name))
	if err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "==> Updating %s\n", name)
	if err := runWithFiles(streams, name, append(generated, more...), script); err != nil {
		return err
	}
	if err := os.MkdirAll(d.path(receiptsDir), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(d.path(receiptsDir, name), unfinishedFile, receipt(generated), 0o600)
}

// pack returns the files as a tar archive.
func pack(generated []file) (*bytes.Buffer, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range generated {
		if err := w.WriteHeader(&tar.Header{Name: f.name, Mode: 0o600, Size: int64(len(f.content))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	return &archive, w.Close()
}

func receipt(generated []file) []byte {
	digest := sha256.New()
	for _, f := range generated {
		if strings.HasSuffix(f.name, ".pem") {
			digest.Write(f.content)
		}
	}
	return fmt.Appendf(nil, "%x\n", digest.Sum(nil))
}

// outdated returns the names of the agents whose current TLS files have not been pushed to their
// hosts.
func (d *deployment) outdated() (names []string, err error) {
	for _, name := range d.agents {
		generated, err := readAgentFiles(d.path(name))
		if err != nil {
			return nil, err
		}
		if saved, _ := readConfig(d.path(receiptsDir, name)); !bytes.Equal(saved, receipt(generated)) {
			names = append(names, name)
		}
	}
	return names, nil
}
