package tlscmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tlsCommand() *cli.Command {
	return &cli.Command{
		Name:    "tls",
		Summary: "Make certificates for agents and for the command line",
		Examples: []cli.Example{
			{Description: "All that a cluster needs, in a folder for each agent", Line: "muster tls bootstrap -servers=a,b,c -clients=web-1,web-2 cluster"},
			{Description: "Piece by piece", Line: "muster tls ca create && muster tls cert create -server"},
		},
		Children: []*cli.Command{
			tlsBootstrapCommand(),
			tlsRenewCommand(),
			group("ca", "Make an authority that signs certificates", tlsAuthorityCommand()),
			group("cert", "Make certificates of an authority", tlsCertificateCommand()),
		},
	}
}

// group is a group of one command, whose examples are its own.
func group(name, summary string, child *cli.Command) *cli.Command {
	return &cli.Command{Name: name, Summary: summary, Examples: child.Examples, Children: []*cli.Command{child}}
}

// pairFiles are the files of a certificate and its key.
type pairFiles struct{ certificate, key string }

// authorityFiles names the files of the authority for a domain.
func authorityFiles(domain string) pairFiles {
	return pairFiles{domain + "-agent-ca.pem", domain + "-agent-ca-key.pem"}
}

// certificateFiles names the files of the certificate with a number.
func certificateFiles(request issue.Request, number int) pairFiles {
	name := fmt.Sprintf("%s-%s-%s-%d", request.Datacenter, request.Role, request.Domain, number)
	return pairFiles{name + ".pem", name + "-key.pem"}
}

// save writes both files, or none if one of them is there.
func (f pairFiles) save(pair issue.Pair) error {
	if _, err := os.Lstat(f.certificate); err == nil {
		return fmt.Errorf("%s is there already, and is not overwritten: %w", f.certificate, fs.ErrExist)
	}
	if err := saveNew(f.key, pair.Key, 0o600); err != nil {
		return err
	}
	err := saveNew(f.certificate, pair.Certificate, 0o644)
	if err != nil {
		_ = os.Remove(f.key) // which is new, and of no use alone
	}
	return err
}

// authority reads the authority that the files hold.
func (f pairFiles) authority() (*issue.Authority, error) {
	certificate, err := readPEM(f.certificate)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(f.key)
	if err != nil {
		return nil, err
	}
	authority, err := issue.ReadAuthority(issue.Pair{Certificate: certificate, Key: key})
	if err != nil {
		return nil, fmt.Errorf("%s with the key %s is no authority: %w", f.certificate, f.key, err)
	}
	return authority, nil
}

func readPEM(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the authority: %w", err)
	}
	defer file.Close()
	text, err := cli.ReadLimited(file, maxPEM)
	if err != nil {
		return nil, fmt.Errorf("cannot read the authority from %s: %w", path, err)
	}
	return text, nil
}

// saveNew writes a file that must not be there.
func saveNew(path string, content []byte, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	switch {
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%s is there already, and is not overwritten: %w", path, fs.ErrExist)
	case err != nil:
		return err
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(path)
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
