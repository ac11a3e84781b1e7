package tlscmd

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tlsRenewCommand() *cli.Command {
	return &cli.Command{
		Name:      "renew",
		Summary:   "Issue the certificates of a cluster again",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR is what "muster tls bootstrap" made. Each certificate in it, and in the folders of
agents, gets a new key and a new end, and keeps its names. Copy the files of DIR/NAME/tls
over the old ones of the agent NAME, which takes them over within seconds.`,
		Examples: []cli.Example{{Description: "For another year", Line: "muster tls renew cluster"}},
		New:      func() cli.Runner { return &tlsRenewRunner{} },
	}
}

type tlsRenewRunner struct {
	days   int
	domain string
}

func (r *tlsRenewRunner) Define(flags *flag.FlagSet) {
	flags.IntVar(&r.days, "days", 365, "How long they are valid, in `days`, and at most as long as the authority.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

// privateKey ends the names of files with keys, which certificates have beside them.
const privateKey = "-key.pem"

func (r *tlsRenewRunner) Run(streams cli.Streams, args []string) error {
	folder := args[0]
	own := authorityFiles(strings.TrimSuffix(r.domain, "."))
	authority, err := own.in(folder).authority()
	if err != nil {
		return err
	}
	var keys []string
	for _, pattern := range []string{"*" + privateKey, "*/tls/*" + privateKey} {
		found, err := fs.Glob(os.DirFS(folder), pattern)
		if err != nil {
			return err
		}
		keys = append(keys, found...)
	}
	// All are issued before the first is written, so that a bad one leaves all as they are.
	renewed := map[pairFiles]issue.Pair{}
	var order []pairFiles
	for _, key := range keys {
		if key == own.key {
			continue
		}
		pair := pairFiles{strings.TrimSuffix(key, privateKey) + ".pem", key}.in(folder)
		old, err := readPEM(pair.certificate)
		if err != nil {
			return err
		}
		if renewed[pair], err = authority.Renew(old, r.days); err != nil {
			return fmt.Errorf("%s: %w", pair.certificate, err)
		}
		order = append(order, pair)
	}
	if len(order) == 0 {
		return fmt.Errorf("%s has no certificate but that of the authority", folder)
	}
	for _, pair := range order {
		if err := pair.replace(renewed[pair]); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Renewed %s\n", pair.certificate)
	}
	return nil
}

// replace writes both files anew. An agent that reads them may find one of each for a
// moment, and then goes on with what it has.
func (f pairFiles) replace(pair issue.Pair) error {
	about, err := os.Stat(f.certificate)
	if err != nil {
		return err
	}
	const unfinished = ".unfinished-*"
	certificate, err := files.WriteBeside(f.certificate, unfinished, pair.Certificate, about.Mode().Perm())
	if err != nil {
		return err
	}
	key, err := files.WriteBeside(f.key, unfinished, pair.Key, 0o600)
	if err != nil {
		return errors.Join(err, os.Remove(certificate))
	}
	return errors.Join(os.Rename(key, f.key), os.Rename(certificate, f.certificate), files.SyncFolder(filepath.Dir(f.key)))
}
