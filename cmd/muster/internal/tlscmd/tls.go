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
		Summary: "Create and renew TLS certificates",
		Examples: []cli.Example{
			{Description: "Generate all TLS files for a cluster", Line: "muster tls bootstrap -servers=a,b,c -clients=web-1,web-2 cluster"},
			{Description: "Create a CA and one certificate", Line: "muster tls ca create && muster tls cert create -server"},
		},
		Children: []*cli.Command{
			tlsBootstrapCommand(),
			tlsRenewCommand(),
			tlsRotateCommand(),
			group("ca", "Manage the certificate authority (CA)", tlsCACommand()),
			group("cert", "Issue certificates signed by the CA", tlsCertificateCommand()),
		},
	}
}

// group returns a group that contains one command and shares its examples.
func group(name, summary string, child *cli.Command) *cli.Command {
	return &cli.Command{Name: name, Summary: summary, Examples: child.Examples, Children: []*cli.Command{child}}
}

// pairFiles are the files of a certificate and its key.
type pairFiles struct{ certificate, key string }

// caFiles returns the CA's file names for a domain.
func caFiles(domain string) pairFiles {
	return pairFiles{domain + "-agent-ca.pem", domain + "-agent-ca-key.pem"}
}

// certificateFiles returns the file names of a numbered certificate.
func certificateFiles(request issue.Request, number int) pairFiles {
	name := fmt.Sprintf("%s-%s-%s-%d", request.Datacenter, request.Role, request.Domain, number)
	return pairFiles{name + ".pem", name + "-key.pem"}
}

// save writes both files, or neither if one exists.
func (f pairFiles) save(pair issue.Pair) error {
	if _, err := os.Lstat(f.certificate); err == nil {
		return fmt.Errorf("refusing to overwrite %s: %w", f.certificate, fs.ErrExist)
	}
	if err := saveNew(f.key, pair.Key, 0o600); err != nil {
		return err
	}
	err := saveNew(f.certificate, pair.Certificate, 0o644)
	if err != nil {
		_ = os.Remove(f.key) // just created, and useless without the certificate
	}
	return err
}

// ca loads a CA from the files.
func (f pairFiles) ca() (*issue.Authority, error) {
	certificate, err := readPEM(f.certificate)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(f.key)
	if err != nil {
		return nil, err
	}
	ca, err := issue.ReadAuthority(issue.Pair{Certificate: certificate, Key: key})
	if err != nil {
		return nil, fmt.Errorf("%s with the key %s is not a valid CA: %w", f.certificate, f.key, err)
	}
	return ca, nil
}

func readPEM(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificate or key: %w", err)
	}
	defer file.Close()
	text, err := cli.ReadLimited(file, maxPEM)
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificate or key %s: %w", path, err)
	}
	return text, nil
}

// saveNew writes a file that must not exist.
func saveNew(path string, content []byte, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	switch {
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("refusing to overwrite %s: %w", path, fs.ErrExist)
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
