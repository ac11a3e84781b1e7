// Package keyfiles names, reads and writes the certificates and keys that commands generate.
package keyfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/private"
)

// DefaultDays is the validity period of a certificate in days, unless the user requests another.
const DefaultDays = 365

// Pair names the files of a certificate and its key.
type Pair struct{ Certificate, Key string }

// ForCA returns the CA's file names for a domain.
func ForCA(domain string) Pair {
	return Pair{domain + "-agent-ca.pem", domain + "-agent-ca-key.pem"}
}

// ForCertificate returns the file names for the certificate of request, such as
// dc1-server-consul-0.pem. number distinguishes certificates with the same datacenter, role and
// domain.
func ForCertificate(request issue.Request, number int) Pair {
	name := fmt.Sprintf("%s-%s-%s-%d", request.Datacenter, request.Role, request.Domain, number)
	return Pair{name + ".pem", name + "-key.pem"}
}

// In returns the paths that the two files have in the directory dir.
func (f Pair) In(dir string) Pair {
	return Pair{filepath.Join(dir, f.Certificate), filepath.Join(dir, f.Key)}
}

// SavePair writes a certificate and key to new files and prints their names.
func SavePair(streams cli.Streams, files Pair, pair issue.Pair) error {
	if err := files.save(pair); err != nil {
		return err
	}
	_, err := fmt.Fprintf(streams.Out, "==> Saved %s\n==> Saved %s\n", files.Certificate, files.Key)
	return err
}

// save writes the certificate and the key. If either file already exists, it fails and leaves no
// new file behind.
func (f Pair) save(pair issue.Pair) error {
	if _, err := os.Lstat(f.Certificate); err == nil {
		return fmt.Errorf("refusing to overwrite %s: %w", f.Certificate, fs.ErrExist)
	}
	if err := SaveNew(f.Key, pair.Key, 0o600); err != nil {
		return err
	}
	err := SaveNew(f.Certificate, pair.Certificate, 0o644)
	if err != nil {
		_ = os.Remove(f.Key) // the key was just created, and is useless by itself
	}
	return err
}

// CA loads a CA from the files.
func (f Pair) CA() (*issue.Authority, error) {
	certificate, err := ReadPEM(f.Certificate)
	if err != nil {
		return nil, err
	}
	key, err := ReadPEM(f.Key)
	if err != nil {
		return nil, err
	}
	ca, err := issue.ReadAuthority(issue.Pair{Certificate: certificate, Key: key})
	if err != nil {
		return nil, fmt.Errorf("%s with the key %s is not a valid CA: %w", f.Certificate, f.Key, err)
	}
	return ca, nil
}

// ReadPEM reads a certificate or key file.
func ReadPEM(path string) ([]byte, error) {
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

// SaveNew writes content to a new file. It fails if the file already exists.
func SaveNew(path string, content []byte, mode fs.FileMode) error {
	file, err := private.Create(path, mode)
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

// WarnIfShortened prints a warning if new certificates would be valid for less than the requested
// number of days, because their CA expires at least a day earlier.
func WarnIfShortened(streams cli.Streams, ca *issue.Authority, days int) {
	if left := int(time.Until(ca.End()).Hours() / 24); left+1 < days {
		fmt.Fprintf(streams.Err, "Warning: the CA expires on %s, so new certificates are valid for only %d of the requested %d days. "+
			"Replace the CA before then; see \"muster tls rotate-ca\".\n", ca.End().UTC().Format(time.DateOnly), left, days)
	}
}
