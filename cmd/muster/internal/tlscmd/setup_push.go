package tlscmd

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// receiptsDir holds, for each agent, a digest of the TLS files that were last installed on its host.
const receiptsDir = "push.receipts"

func setupPushCommand() *cli.Command {
	return &cli.Command{
		Name:      "push",
		Summary:   "Install the generated configuration on the hosts over SSH",
		Arguments: "DIR [NAME...]",
		MinArgs:   1, MaxArgs: -1,
		Details: `For each agent in DIR, or each NAME, connects with "ssh NAME", runs "sudo muster setup
host" on a temporary copy of DIR/NAME, and reloads the agent if it is running. Set user
names and addresses in ~/.ssh/config. If a host fails, the others are still updated.`,
		Examples: []cli.Example{{Description: "Renew and install all certificates", Line: "muster tls renew cluster && muster setup push cluster"}},
		New:      func() cli.Runner { return setupPushRunner{} },
	}
}

type setupPushRunner struct{}

func (setupPushRunner) Define(*flag.FlagSet) {}

func (setupPushRunner) Run(streams cli.Streams, args []string) error {
	names := args[1:]
	d, err := openDeployment(args[0], names...)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = d.agents
	}
	return d.pushAll(streams, names)
}

func (d *deployment) pushAll(streams cli.Streams, names []string) error {
	var failed []string
	for _, name := range names {
		if err := d.push(streams, name, "try-reload-or-restart muster"); err != nil {
			fmt.Fprintf(streams.Err, "Cannot update %s: %v\n", name, err)
			failed = append(failed, name)
		}
	}
	if len(failed) > 0 {
		return cli.WithAdvice(fmt.Errorf("%d of %d hosts were not updated", len(failed), len(names)),
			fmt.Sprintf("To try them again, run: muster setup push %s %s\n", shellQuote(d.dir), strings.Join(failed, " ")))
	}
	return nil
}

// push installs an agent's directory on its host, and then runs systemctl with the given arguments. It
// connects twice, because a connection with a terminal for sudo cannot carry the files.
func (d *deployment) push(streams cli.Streams, name, systemctl string) error {
	generated, err := readAgentFiles(d.path(name))
	if err != nil {
		return err
	}
	archive, err := pack(generated)
	if err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "==> Updating %s\n", name)
	staged := "/tmp/muster-push-" + rand.Text()
	if err := runOn(streams, name, fmt.Sprintf("umask 077; mkdir %s; tar -xmf - -C %[1]s || { rm -rf %[1]s; exit 1; }", staged), archive); err != nil {
		return err
	}
	install := fmt.Sprintf(`trap "rm -rf %s" EXIT; trap "exit 1" HUP INT TERM; sudo muster setup host %[1]s; sudo systemctl %s`, staged, systemctl)
	if err := runOn(streams, name, install, nil); err != nil {
		return err
	}
	if err := os.MkdirAll(d.path(receiptsDir), 0o700); err != nil {
		return err
	}
	return files.Replace(d.path(receiptsDir, name), unfinishedFile, receipt(generated), 0o600)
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

// outdated returns the agents whose current TLS files have not been pushed.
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
