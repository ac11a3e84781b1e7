package certs

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestChainExpiry(t *testing.T) {
	now := time.Now()
	days := func(at time.Time) int { return int(at.Sub(now).Hours() / 24) }
	key := func(name string) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name)) }
	// A name that ends in an apostrophe has the same subject as the name without it, but a
	// different key.
	subject := func(name string) pkix.Name { return pkix.Name{CommonName: strings.TrimSuffix(name, "'")} }
	cert := func(name, issuer string, days int) string {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: subject(name), NotAfter: now.Add(time.Duration(24*days+1) * time.Hour)}
		der, err := x509.CreateCertificate(nil, template, &x509.Certificate{Subject: subject(issuer)}, key(name).Public(), key(issuer))
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	private, err := x509.MarshalPKCS8PrivateKey(key("leaf"))
	if err != nil {
		t.Fatal(err)
	}
	root, mid := cert("root", "root", 900), cert("mid", "root", 800)
	for name, c := range map[string]struct {
		chain, trusted string
		days           int
		want           string
	}{
		"long-lived":             {mid, root, 365, ""},
		"intermediate":           {cert("mid", "root", 5), root, 5, "own CN=mid 5;"},
		"without a trusted CA":   {cert("mid", "root", 5), "", 5, "own CN=mid 5;"},
		"second intermediate":    {cert("mid", "upper", 800) + cert("upper", "root", 6), root, 6, "own CN=upper 6;"},
		"trusted intermediate":   {"", cert("mid", "root", 5) + root, 5, "ca  5;"},
		"root in both files":     {mid + cert("root", "root", 7), cert("root", "root", 7), 7, "ca  7;"},
		"root beside a new root": {mid, cert("root'", "root'", 900) + cert("root", "root", 7), 7, "ca  7;"},
		"renewed intermediate":   {cert("mid", "root", 5) + mid, root, 365, ""},
		"cross-signed root":      {mid + cert("root", "old", 2), root + cert("old", "old", 2), 365, ""},
		"unrelated certificate":  {mid + cert("other", "root", 2), root, 365, ""},
		"cycle":                  {cert("mid", "upper", 800) + cert("upper", "mid", 6), "", 6, "own CN=upper 6;"},
		"last trusted CA":        {mid, cert("other", "other", 9), 9, "ca  9;"},
	} {
		dir := t.TempDir()
		s := Settings{CertFile: writeFile(t, filepath.Join(dir, "own"), cert("leaf", "mid", 365)+c.chain),
			KeyFile: writeFile(t, filepath.Join(dir, "key"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))}
		if c.trusted != "" {
			s.CAFile = writeFile(t, filepath.Join(dir, "ca"), c.trusted)
		}
		var log bytes.Buffer
		store, err := Open(Config{Internal: s, HTTPS: s}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, e := range store.Expiring() {
			got += fmt.Sprintf("%s %s %d;", filepath.Base(e.File), e.Issuer, days(e.At))
		}
		store.warn()
		if got != c.want || days(store.Expiry()) != c.days || strings.Count(log.String(), PhraseExpires) != strings.Count(c.want, ";") {
			t.Errorf("%s: got %q and %d days, want %q and %d; the log has %s", name, got, days(store.Expiry()), c.want, c.days, &log)
		}
	}
}
