package certs

import (
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ReadAuthorities reads the CA certificates in file or, if file is empty, in all files below the
// directory folder, which may also name a single file. It returns an error if no certificate is
// usable.
//
// It skips certificates that cannot be parsed, because the CA bundles of operating systems contain
// some. That is safe, because skipping a CA can only make the agent trust fewer peers.
func ReadAuthorities(file, folder string) ([]*x509.Certificate, error) {
	set, err := readCAs(file, folder)
	return set.certificates, err
}

// caSet is the content of ca_file or ca_path.
type caSet struct {
	certificates []*x509.Certificate
	skipped      []error // certificates and files that are not usable
	keys         int
}

func readCAs(file, dir string) (set caSet, err error) {
	if file == "" && isFile(dir) {
		file = dir
	}
	if file != "" {
		err = set.addFile(file)
	} else {
		err = set.addDir(dir)
	}
	switch {
	case err != nil:
		return caSet{}, fmt.Errorf("cannot read the CA certificates: %w", err)
	case len(set.certificates) > 0:
		return set, nil
	case len(set.skipped) > 0:
		return set, set.skipped[0]
	case file == "":
		return set, fmt.Errorf("no file in %s has a certificate in PEM format", dir)
	case set.keys > 0:
		return set, fmt.Errorf("%s contains a private key instead of a CA certificate", file)
	}
	return set, fmt.Errorf("%s has no certificate in PEM format", file)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func (s *caSet) addFile(path string) error {
	b, err := readBlocks(path)
	s.keys += b.keys
	for i, der := range b.certificates {
		if c, err := x509.ParseCertificate(der); err != nil {
			s.skipped = append(s.skipped, fmt.Errorf("cannot read certificate %d in %s: %w", i+1, path, err))
		} else {
			s.certificates = append(s.certificates, c)
		}
	}
	return err
}

// addDir adds all files below dir. Unreadable content of subdirectories is skipped,
// because they often hold private keys.
func (s *caSet) addDir(dir string) error {
	return walkFiles(dir, func(path string, err error) error {
		if err == nil {
			if err = s.addFile(path); filepath.Dir(path) == filepath.Clean(dir) {
				return err
			}
		}
		if err != nil {
			s.skipped = append(s.skipped, err)
		}
		return nil
	})
}

// walkFiles calls visit for each file below dir, and with an error for each subdirectory
// that cannot be read. It follows symbolic links to files, but not to subdirectories.
func walkFiles(dir string, visit func(path string, err error) error) error {
	root, count := filepath.Clean(dir)+string(filepath.Separator), 0 // dir itself may be a link
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if path == root {
			return err
		}
		if count++; count > maxFolderFiles {
			return fmt.Errorf("%s exceeds the limit of %d files, including subdirectories", dir, maxFolderFiles)
		}
		if info, statErr := os.Stat(path); err == nil && statErr == nil && !info.Mode().IsRegular() {
			return nil
		}
		return visit(path, err)
	})
}
