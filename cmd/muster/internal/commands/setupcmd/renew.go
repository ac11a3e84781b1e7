package setupcmd

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

func tlsRenewCommand() *cli.Command {
	return &cli.Command{
		Name:      "renew",
		Summary:   "Renew the certificates of a cluster",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR is the output of "muster tls bootstrap". Each agent and CLI certificate gets a new
key and expiry date, and keeps its names. Install them with "muster setup push DIR", or
copy the files in DIR/NAME/tls over the old ones. The agent reloads them within seconds.`,
		Examples: []cli.Example{{Description: "Renew for one year", Line: "muster tls renew cluster"}},
		New:      func() cli.Runner { return &tlsRenewRunner{} },
	}
}

type tlsRenewRunner struct {
	days   int
	domain string
}

func (r *tlsRenewRunner) Define(flags *flag.FlagSet) {
	flags.IntVar(&r.days, "days", keyfiles.DefaultDays, "The validity period in `days`, limited to that of the CA.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

// unfinishedFile is the name suffix of a file that is still being written.
const unfinishedFile = ".unfinished-*"

// privateKey is the file name suffix of private keys.
const privateKey = "-key.pem"

func (r *tlsRenewRunner) Run(streams cli.Streams, args []string) error {
	dir := args[0]
	own := keyfiles.ForCA(r.domainOf(dir))
	ca, err := own.In(dir).CA()
	if err != nil {
		return err
	}
	if err := renewAll(streams, dir, own, func(certificate []byte) (issue.Pair, error) { return ca.Renew(certificate, r.days) }); err != nil {
		return err
	}
	keyfiles.WarnIfShortened(streams, ca, r.days)
	return nil
}

// domainOf returns the domain in dir's clusterFile, or the value of -domain if that file cannot be
// read.
func (r *tlsRenewRunner) domainOf(dir string) string {
	if c, err := readCluster(dir); err == nil {
		return c.Domain
	}
	return strings.TrimSuffix(r.domain, ".")
}

// renewAll replaces all certificates in a directory, except the CA's own.
func renewAll(streams cli.Streams, dir string, own keyfiles.Pair, renew func(certificate []byte) (issue.Pair, error)) error {
	var keys []string
	for _, pattern := range []string{"*" + privateKey, "*/tls/*" + privateKey} {
		found, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return err
		}
		keys = append(keys, found...)
	}
	// Issue all certificates first, so that an error changes no files.
	renewed := map[keyfiles.Pair]issue.Pair{}
	var order []keyfiles.Pair
	for _, key := range keys {
		if key == own.Key {
			continue
		}
		pair := keyfiles.Pair{Certificate: strings.TrimSuffix(key, privateKey) + ".pem", Key: key}.In(dir)
		old, err := keyfiles.ReadPEM(pair.Certificate)
		if err != nil {
			return err
		}
		renewed[pair], err = renew(old)
		if err != nil {
			return fmt.Errorf("%s: %w", pair.Certificate, err)
		}
		order = append(order, pair)
	}
	if len(order) == 0 {
		return fmt.Errorf("%s contains no certificates other than the CA's", dir)
	}
	for _, pair := range order {
		if err := replacePair(pair, renewed[pair]); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Renewed %s\n", pair.Certificate)
	}
	return recordRevision(dir)
}

// replacePair overwrites both files. An agent that briefly sees a mismatched pair keeps its current
// certificate.
func replacePair(f keyfiles.Pair, pair issue.Pair) error {
	info, err := os.Stat(f.Certificate)
	if err != nil {
		return err
	}
	certificate, err := atomicfile.WriteBeside(f.Certificate, unfinishedFile, pair.Certificate, info.Mode().Perm())
	if err != nil {
		return err
	}
	key, err := atomicfile.WriteBeside(f.Key, unfinishedFile, pair.Key, 0o600)
	if err != nil {
		return errors.Join(err, os.Remove(certificate))
	}
	return errors.Join(os.Rename(key, f.Key), os.Rename(certificate, f.Certificate), atomicfile.SyncFolder(filepath.Dir(f.Key)))
}
