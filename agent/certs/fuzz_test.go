package certs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/muster-sd/muster/agent/certs/certstest"
)

// FuzzFiles reads arbitrary bytes as certificate, key and CA files. Any result that is returned
// without an error must be complete.
func FuzzFiles(f *testing.F) {
	ca := certstest.NewAuthority(f, "ca")
	own := ca.Issue(f, "own")
	read := func(path string) []byte {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		return text
	}
	cert, key := read(own.Cert), read(own.Key)
	for _, seed := range [][2][]byte{{cert, key}, {key, cert}, {append(cert, read(ca.Cert)...), key}, {cert[:len(cert)/2], key}, {nil, []byte("-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n")}} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, cert, key []byte) {
		folder := t.TempDir()
		one, other := filepath.Join(folder, "cert.pem"), filepath.Join(folder, "key.pem")
		for path, text := range map[string][]byte{one: cert, other: key} {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if pair, err := ReadCertificate(one, other); err == nil {
			if pair.Leaf == nil || pair.PrivateKey == nil {
				t.Error("half a certificate was taken")
			}
		}
		if all, err := ReadAuthorities(one, ""); err == nil && len(all) == 0 {
			t.Error("a file without an authority was taken")
		}
		_, _ = ReadAuthorities("", folder)
	})
}
