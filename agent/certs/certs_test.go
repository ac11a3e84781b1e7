package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/certs/certstest"
)

// Errors name the file and say what is wrong with it.
func TestBadFiles(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	one, other := ca.Issue(t, "one"), ca.Issue(t, "other")
	folder := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(folder, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	text, locked := write("text", "hello"), write("locked", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")
	large, empty := write("large", strings.Repeat("x", maxFileBytes+1)), t.TempDir()
	for _, c := range []struct {
		name     string
		settings Settings
		want     string
	}{
		{"no such certificate", Settings{CertFile: "/nowhere/c.pem", KeyFile: one.Key}, "cannot read the certificate: open /nowhere/c.pem: no such file or directory"},
		{"no such key", Settings{CertFile: one.Cert, KeyFile: "/nowhere/k.pem"}, "cannot read the private key of the certificate: open /nowhere/k.pem"},
		{"the key of another", Settings{CertFile: one.Cert, KeyFile: other.Key}, "the private key in " + other.Key + " does not match the certificate in " + one.Cert},
		{"a key as certificate", Settings{CertFile: one.Key, KeyFile: one.Key}, one.Key + " contains a private key instead of a certificate"},
		{"a certificate as key", Settings{CertFile: one.Cert, KeyFile: one.Cert}, one.Cert + " contains a certificate instead of a private key"},
		{"a key as authority", Settings{CAFile: ca.Key}, ca.Key + " contains a private key instead of a CA certificate"},
		{"no PEM", Settings{CertFile: text, KeyFile: one.Key}, text + " has no certificate in PEM format"},
		{"no authority", Settings{CAFile: text}, text + " has no certificate in PEM format"},
		{"a key with a password", Settings{CertFile: one.Cert, KeyFile: locked}, "the private key in " + locked + " is encrypted"},
		{"too large", Settings{CAFile: large}, large + " exceeds the limit of 4194304 bytes"},
		{"an empty folder", Settings{CAPath: empty}, "no file in " + empty + " has a certificate"},
		{"verifying clients by nothing", Settings{CertFile: one.Cert, KeyFile: one.Key, VerifyIncoming: true}, "verify_incoming needs"},
		{"verifying servers by nothing", Settings{VerifyOutgoing: true}, "verify_outgoing needs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := Open(Config{Internal: c.settings}, nil); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got  %v\nwant %s", err, c.want)
			}
		})
	}
}

// shake performs a TLS handshake between the two configurations, and returns the error that each
// side sees.
func shake(server, client *tls.Config) (serverErr, clientErr error) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	done := make(chan error, 1)
	go func() {
		s := tls.Server(a, server)
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		done <- err
		_ = a.Close()
	}()
	c := tls.Client(b, client)
	_, clientErr = c.Read(make([]byte, 1))
	_ = b.Close()
	return <-done, clientErr
}

func TestConnections(t *testing.T) {
	ca, foreign := certstest.NewAuthority(t, "ca"), certstest.NewAuthority(t, "foreign")
	const name = "server.dc1.consul"
	server, client := ca.Issue(t, name), ca.Issue(t, "client.dc1.consul")
	by := func(p *certstest.Pair, change ...func(*Settings)) Settings {
		s := Settings{CAFile: ca.Cert, CertFile: p.Cert, KeyFile: p.Key, VerifyIncoming: true, VerifyOutgoing: true}
		for _, c := range change {
			c(&s)
		}
		return s
	}
	old := func(s *Settings) { s.MinVersion = tls.VersionTLS10 } // and no newer one, below
	named := func(s *Settings) { s.ServerName = name }
	for _, c := range []struct {
		name                   string
		server, client         Settings
		serverSays, clientSays string
	}{
		{"both are right", by(server), by(client), "", ""},
		{"the name is right", by(server), by(client, named), "", ""},
		{"a client poses as a server", by(client), by(client, named), "rejected the certificate",
			`the certificate of "client.dc1.consul", issued by "ca", is refused: certificate is valid for client.dc1.consul, localhost, not server.dc1.consul`},
		{"a server's certificate expired", by(ca.Issue(t, name, certstest.Expired)), by(client), "rejected the certificate", `is refused: it expired on 20`},
		{"a client's certificate expired", by(server), by(ca.Issue(t, "c", certstest.Expired)), `the certificate of "c", issued by "ca", is refused: it expired on 20`, "as expired"},
		{"a client of others", by(server), by(foreign.Issue(t, "c")), `the certificate of "c", issued by "foreign", is refused: it is not signed by a trusted CA`, "does not trust its CA"},
		{"a client that signs itself", by(server), by(certstest.SelfSigned(t, "c")), "is refused: it is self-signed", "does not trust its CA"},
		{"a server of others", by(foreign.Issue(t, name)), by(client), "rejected the certificate", "it is not signed by a trusted CA"},
		{"a client without a certificate", by(server), by(client, func(s *Settings) { s.CertFile, s.VerifyIncoming = "", false }), "presented no certificate", "none was presented"},
		{"an old client", by(server), by(client, old), "only TLS versions older than tls_min_version", "rejected the TLS version"},
	} {
		t.Run(c.name, func(t *testing.T) {
			open := func(s Settings) *Store {
				store, err := Open(Config{Internal: s}, nil)
				if err != nil {
					t.Fatal(err)
				}
				return store
			}
			in, only := open(c.server).Incoming()
			if !only {
				t.Error("connections without TLS are taken")
			}
			out := open(c.client).Outgoing()
			for _, side := range []*tls.Config{in, out} {
				if side.MinVersion == tls.VersionTLS10 {
					side.MaxVersion = tls.VersionTLS11
				}
			}
			serverErr, clientErr := shake(in, out)
			for _, side := range []struct {
				who, want string
				err       error
			}{{"server", c.serverSays, serverErr}, {"client", c.clientSays, clientErr}} {
				if side.want == "" && side.err != nil || side.want != "" && (side.err == nil || !strings.Contains(Explain(side.err).Error(), side.want)) {
					t.Errorf("the %s says %v\nwant %s", side.who, side.err, side.want)
				}
			}
		})
	}
}

// Certificate files are reloaded when they change. If the new files are unusable, the previous
// certificates stay in use.
func TestRenewal(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	files := ca.Issue(t, "first")
	second, third := ca.Issue(t, "second"), ca.Issue(t, "third")
	expired := ca.Issue(t, "expired", certstest.Expired)
	begun := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(begun)) // certificates are valid by the real clock
		var log lockedLog
		store, err := Open(Config{HTTPS: Settings{CertFile: files.Cert, KeyFile: files.Key}}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- store.Run(ctx) }()
		expect := func(name, said string) {
			t.Helper()
			time.Sleep(3 * pollInterval)
			synctest.Wait()
			if got := store.HTTPS().Certificates[0].Leaf.Subject.CommonName; got != name {
				t.Errorf("the certificate is %q, want %q", got, name)
			}
			if got := log.take(); !strings.Contains(got, said) {
				t.Errorf("the log says %s\nwant %s", got, said)
			}
		}
		expect("first", "")
		second.Replace(t, files)
		expect("second", PhraseRenewed)
		if err := os.WriteFile(files.Key, []byte("half a k"), 0o600); err != nil {
			t.Fatal(err)
		}
		expect("second", "has no private key in PEM format")
		expired.Replace(t, files)
		expect("second", "the certificate in "+files.Cert+" expired on")
		third.Replace(t, files)
		expect("third", PhraseRenewed)
		if err := store.Reload(Config{HTTPS: Settings{CertFile: files.Cert, KeyFile: second.Key}}); err == nil {
			t.Error("a key of another certificate is taken over")
		}
		expect("third", "")

		early := ca.Issue(t, "early", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) })
		early.Replace(t, files)
		expect("third", phraseNotValid)
		time.Sleep(time.Minute)
		expect("early", PhraseRenewed)

		// Break the key file and then repair it, without changing its size, mode or modification
		// time. A repair with chown is equally invisible to the poll.
		second.Replace(t, files)
		key := readFile(t, files.Key)
		rewrite := func(text string) {
			if err := os.Chtimes(writeFile(t, files.Key, text), begun, begun); err != nil {
				t.Fatal(err)
			}
		}
		rewrite(strings.Repeat("x", len(key)))
		expect("early", PhraseBad)
		rewrite(key)
		expect("second", PhraseRenewed)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// The store logs certificates that have expired, expire soon, or are not valid yet.
func TestWarnings(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	in := func(days int) certstest.Option {
		return certstest.Until(time.Now().AddDate(0, 0, days).Add(time.Hour))
	}
	future := func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }
	for _, c := range []struct {
		name string
		ca   *certstest.Pair
		own  *certstest.Pair
		want string
	}{
		{"nothing to say", ca, ca.Issue(t, "a", in(31)), ""},
		{"a month", ca, ca.Issue(t, "a", in(29)), `level=WARN msg="` + PhraseExpires + `" file=OWN expires=DATE days=29`},
		{"expired", ca, ca.Issue(t, "a", certstest.Expired), `level=ERROR msg="` + PhraseExpired + `" file=OWN expired=DATE`},
		{"not yet", ca, ca.Issue(t, "a", future), `level=WARN msg="` + phraseNotValid + `" file=OWN`},
		{"the authority", certstest.NewAuthority(t, "old", in(3)), ca.Issue(t, "a"), `level=WARN msg="` + PhraseExpires + `" file=CA expires=DATE days=3`},
	} {
		t.Run(c.name, func(t *testing.T) {
			var log bytes.Buffer
			s := Settings{CAFile: c.ca.Cert, CertFile: c.own.Cert, KeyFile: c.own.Key}
			store, err := Open(Config{Internal: s, HTTPS: s}, slog.New(slog.NewTextHandler(&log, nil)))
			if err != nil {
				t.Fatal(err)
			}
			store.warn()
			got := strings.NewReplacer(c.own.Cert, "OWN", c.ca.Cert, "CA").Replace(log.String())
			got = regexp.MustCompile(`"\d{4}-\d\d-\d\d \d\d:\d\d UTC"`).ReplaceAllString(got, "DATE")
			if !strings.Contains(got, c.want) || strings.Count(got, "\n") > 1 || (c.want == "") != (got == "") {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFileEncodings(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	for name, encode := range map[string]func(string) string{
		"BOM and CRLF":    func(s string) string { return "\uFEFF" + strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16":          func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
		"Latin-1 comment": func(s string) string { return "# Z\xfcrich\n" + s },
	} {
		dir, cert := t.TempDir(), encode(readFile(t, ca.Cert))
		bundle := writeFile(t, filepath.Join(dir, "bundle"), cert+cert)
		if found, err := ReadAuthorities(bundle, ""); len(found) != 2 {
			t.Errorf("%s: %d CA certificates, %v", name, len(found), err)
		}
		if _, err := ReadCertificate(bundle, writeFile(t, filepath.Join(dir, "key"), encode(readFile(t, ca.Key)))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCAPathNamesOneFile(t *testing.T) {
	file := writeFile(t, filepath.Join(t.TempDir(), "ca.pem"), readFile(t, certstest.NewAuthority(t, "ca").Cert))
	store, err := Open(Config{Internal: Settings{CAPath: file}}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	before := store.fingerprint()
	writeFile(t, file, "empty")
	if store.fingerprint() == before {
		t.Error("a change of the file is not detected")
	}
	if _, err := ReadAuthorities("", file); err == nil || !strings.Contains(err.Error(), file+" has no certificate") {
		t.Errorf("without a certificate: %v", err)
	}
}

// Subdirectories are read and watched, and an unusable certificate only causes a warning.
func TestCADirectory(t *testing.T) {
	const unusable = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	bundle := writeFile(t, filepath.Join(dir, "team", "a", "bundle.pem"), unusable+readFile(t, certstest.NewAuthority(t, "ca").Cert))
	if err := errors.Join(os.Symlink(dir, link), os.Symlink(dir, filepath.Join(dir, "loop"))); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	store, err := Open(Config{Internal: Settings{CAPath: link}}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	store.warn()
	if n := len(store.current.Load().internal.trusted); n != 1 || !strings.Contains(log.String(), "cannot read certificate 1 in") {
		t.Errorf("%d CA certificates, log: %s", n, &log)
	}
	before := store.fingerprint()
	writeFile(t, bundle, unusable)
	if store.fingerprint() == before {
		t.Error("a change in a subdirectory is not detected")
	}
	if _, err := ReadAuthorities(bundle, ""); err == nil || !strings.Contains(err.Error(), "certificate 1 in "+bundle) {
		t.Errorf("without a usable certificate: %v", err)
	}
}

func TestOutgoingChange(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	own := ca.Issue(t, "first")
	settings := Settings{CAFile: ca.Cert, CertFile: own.Cert, KeyFile: own.Key}
	store, err := Open(Config{Internal: settings}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name   string
		change func()
		want   bool
	}{
		{"nothing", func() {}, false},
		{"verify_outgoing", func() { settings.VerifyOutgoing = true }, true},
		{"verify_incoming", func() { settings.VerifyIncoming = true }, false},
		{"server name", func() { settings.ServerName = "server.dc1.consul" }, true},
		{"certificate", func() { ca.Issue(t, "second").Replace(t, own) }, true},
		{"CA", func() { certstest.NewAuthority(t, "next").Replace(t, ca) }, true},
	} {
		called := false
		store.OnOutgoingChange(func() { called = true })
		step.change()
		if err := store.Reload(Config{Internal: settings}); err != nil || called != step.want {
			t.Errorf("%s changed: called is %t, %v", step.name, called, err)
		}
	}
}

// lockedLog collects the log output of another goroutine.
type lockedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// take returns the output since the last call.
func (l *lockedLog) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}
