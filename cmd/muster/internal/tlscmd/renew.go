package tlscmd

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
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
	flags.IntVar(&r.days, "days", defaultDays, "The validity period in `days`, limited to that of the CA.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

// defaultDays is the validity period of a certificate whose request names none.
const defaultDays = 365

// unfinishedFile is the name suffix of a file that is still being written.
const unfinishedFile = ".unfinished-*"

// privateKey is the file name suffix of private keys.
const privateKey = "-key.pem"

func (r *tlsRenewRunner) Run(streams cli.Streams, args []string) error {
	dir := args[0]
	own := caFiles(r.domainOf(dir))
	ca, err := own.in(dir).ca()
	if err != nil {
		return err
	}
	if err := renewAll(streams, dir, own, func(certificate []byte) (issue.Pair, error) { return ca.Renew(certificate, r.days) }); err != nil {
		return err
	}
	warnIfShortened(streams, ca, r.days)
	return nil
}

// warnIfShortened warns if a CA expires at least a day before the end of the requested validity period.
func warnIfShortened(streams cli.Streams, ca *issue.Authority, days int) {
	if left := int(time.Until(ca.End()).Hours() / 24); left+1 < days {
		fmt.Fprintf(streams.Err, "Warning: the CA expires on %s, so new certificates are valid for only %d of the requested %d days. "+
			"Replace the CA before then; see \"muster tls rotate-ca\".\n", ca.End().UTC().Format(time.DateOnly), left, days)
	}
}

// domainOf returns the domain that a directory records, or else that of -domain.
func (r *tlsRenewRunner) domainOf(dir string) string {
	if c, err := readCluster(dir); err == nil {
		return c.Domain
	}
	return strings.TrimSuffix(r.domain, ".")
}

// renewAll replaces all certificates in a directory, except the CA's own.
func renewAll(streams cli.Streams, dir string, own pairFiles, renew func(certificate []byte) (issue.Pair, error)) error {
	var keys []string
	for _, pattern := range []string{"*" + privateKey, "*/tls/*" + privateKey} {
		found, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return err
		}
		keys = append(keys, found...)
	}
	// Issue all certificates first, so that an error changes no files.
	renewed := map[pairFiles]issue.Pair{}
	var order []pairFiles
	for _, key := range keys {
		if key == own.key {
			continue
		}
		pair := pairFiles{strings.TrimSuffix(key, privateKey) + ".pem", key}.in(dir)
		old, err := readPEM(pair.certificate)
		if err != nil {
			return err
		}
		if renewed[pair], err = renew(old); err != nil {
			return fmt.Errorf("%s: %w", pair.certificate, err)
		}
		order = append(order, pair)
	}
	if len(order) == 0 {
		return fmt.Errorf("%s contains no certificates other than the CA's", dir)
	}
	for _, pair := range order {
		if err := pair.replace(renewed[pair]); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Renewed %s\n", pair.certificate)
	}
	return recordRevision(dir)
}

// replace overwrites both files. An agent that briefly sees a mismatched pair keeps its current
// certificate.
func (f pairFiles) replace(pair issue.Pair) error {
	info, err := os.Stat(f.certificate)
	if err != nil {
		return err
	}
	certificate, err := files.WriteBeside(f.certificate, unfinishedFile, pair.Certificate, info.Mode().Perm())
	if err != nil {
		return err
	}
	key, err := files.WriteBeside(f.key, unfinishedFile, pair.Key, 0o600)
	if err != nil {
		return errors.Join(err, os.Remove(certificate))
	}
	return errors.Join(os.Rename(key, f.key), os.Rename(certificate, f.certificate), files.SyncFolder(filepath.Dir(f.key)))
}
