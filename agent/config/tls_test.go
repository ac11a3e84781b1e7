package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

func TestTLSSections(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	one, other := ca.Issue(t, "one"), ca.Issue(t, "other")
	own := fmt.Sprintf("ca_file = %q, cert_file = %q, key_file = %q\n", ca.Cert, one.Cert, one.Key)
	files := certs.Settings{CAFile: ca.Cert, CertFile: one.Cert, KeyFile: one.Key}
	with := func(change func(*certs.Settings)) certs.Settings {
		s := files
		change(&s)
		return s
	}
	for _, c := range []struct {
		name, text      string
		internal, https certs.Settings
	}{
		{"nothing", "", certs.Settings{}, certs.Settings{}},
		{"only files", "tls { defaults { " + own + "} }", files, files},
		{"by old names", own + "verify_incoming_rpc = true, verify_server_hostname = true, tls_min_version = \"tls12\"",
			with(func(s *certs.Settings) {
				s.VerifyIncoming, s.VerifyOutgoing, s.ServerName, s.MinVersion = true, true, "server.dc9.example.com", tls.VersionTLS12
			}),
			with(func(s *certs.Settings) { s.MinVersion = tls.VersionTLS12 })},
		{"all but HTTPS", "tls { defaults { " + own + "verify_incoming = true, verify_outgoing = true }\n https { verify_incoming = false } }",
			with(func(s *certs.Settings) { s.VerifyIncoming, s.VerifyOutgoing = true, true }),
			with(func(s *certs.Settings) { s.VerifyOutgoing = true })},
		{"other files for HTTPS", fmt.Sprintf("tls { defaults { %s }\n https { ca_path = %q, cert_file = %q, key_file = %q } }", own, filepath.Dir(other.Cert), other.Cert, other.Key),
			files, certs.Settings{CAPath: filepath.Dir(other.Cert), CertFile: other.Cert, KeyFile: other.Key}},
		{"suites", "tls { defaults { " + own + "}\n https { tls_cipher_suites = \"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305\" } }",
			files, with(func(s *certs.Settings) {
				s.CipherSuites = []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256}
			})},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := resolved(testHost(), server, `datacenter = "DC9", domain = "Example.com."`, c.text)
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got.TLS, certs.Config{Internal: c.internal, HTTPS: c.https}) {
				t.Errorf("got  %+v\nwant %+v %+v", got.TLS, c.internal, c.https)
			}
		})
	}
}

func TestTLSFaults(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	one, other := ca.Issue(t, "one"), ca.Issue(t, "other")
	pair := fmt.Sprintf("cert_file = %q, key_file = %q\n", one.Cert, one.Key)
	for _, c := range []struct{ name, text, want string }{
		{"no authority", `verify_outgoing = true`, "2:1:19: verify_outgoing (a deprecated alias of tls.defaults.verify_outgoing) = true needs ca_file or ca_path"},
		{"no authority for names", `tls { defaults { verify_server_hostname = true } }`, "tls.defaults.verify_server_hostname = true needs ca_file or ca_path"},
		{"no authority for clients", pair + `verify_incoming = true`, "= true needs ca_file or ca_path"},
		{"no certificate", fmt.Sprintf("ca_file = %q, verify_incoming_https = true", ca.Cert), "= true needs ca_file or ca_path to verify clients, and cert_file"},
		{"no key", fmt.Sprintf("cert_file = %q", one.Cert), " needs key_file"},
		{"only a key", fmt.Sprintf("tls { https { key_file = %q } }", one.Key), "tls.https.key_file needs cert_file"},
		{"another key", fmt.Sprintf("cert_file = %q, key_file = %q\n", one.Cert, other.Key), "does not match the certificate in " + one.Cert},
		{"no such file", `ca_file = "/nowhere/ca.pem"`, "open /nowhere/ca.pem: no such file or directory"},
		{"a version as of old", `tls { defaults { tls_min_version = "tls12" } }`, `must be one of TLS_AUTO, TLSv1_0`},
		{"an unknown suite", `tls_cipher_suites = "TLS_X"`, `unknown cipher suite "TLS_X"; the supported suites are TLS_ECDHE_`},
		{"a suite of TLS 1.3", `tls { https { tls_cipher_suites = "TLS_AES_128_GCM_SHA256" } }`, "is a TLS 1.3 cipher suite"},
		{"an unsafe suite", `tls_cipher_suites = "TLS_RSA_WITH_RC4_128_SHA"`, "TLS_RSA_WITH_RC4_128_SHA is insecure"},
		{"suites with TLS 1.3", `tls_min_version = "TLSv1_3", tls_cipher_suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"`, "are mutually exclusive"},
		{"verifying by gRPC", `tls { grpc { verify_outgoing = true } }`, "invalid config key tls.grpc.verify_outgoing"},
		{"names for HTTPS", `tls { https { verify_server_hostname = true } }`, "invalid config key tls.https.verify_server_hostname"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := resolved(testHost(), server, c.text)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("got  %v\nwant %s, and nothing else", err, c.want)
			}
		})
	}
}

// Relative TLS paths are found next to the configuration file, so a directory with both can be
// moved anywhere.
func TestTLSFilesBesideTheirConfiguration(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	own, other := ca.Issue(t, "own"), ca.Issue(t, "other")
	folder, here := t.TempDir(), t.TempDir()
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	take := func(from, to string) {
		t.Helper()
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		write(to, string(text))
	}
	write(filepath.Join(folder, "tls.hcl"), server+`tls { defaults { cert_file = "own.pem", key_file = "own-key.pem" } }, ports { https = 8501 }`)
	take(own.Cert, filepath.Join(folder, "own.pem"))
	take(own.Key, filepath.Join(folder, "own-key.pem"))
	t.Chdir(here)
	look := func(from, warning string) {
		t.Helper()
		c, err := load(Sources{Files: []string{folder}}, testHost())
		if err != nil {
			t.Fatal(err)
		}
		if got := c.TLS.HTTPS; got.CertFile != filepath.Join(from, "own.pem") || got.KeyFile != filepath.Join(from, "own-key.pem") {
			t.Errorf("the files are %s and %s", got.CertFile, got.KeyFile)
		}
		if len(c.HTTPSAddrs) != 1 || strings.Contains(strings.Join(c.Warnings, "\n"), "next to") != (warning != "") || !strings.Contains(strings.Join(c.Warnings, "\n"), warning) {
			t.Errorf("HTTPS at %q, and warnings %q", c.HTTPSAddrs, c.Warnings)
		}
	}
	look(folder, "")
	// As in Consul, a file in the working directory takes precedence over the file next to the
	// configuration.
	take(own.Cert, "own.pem")
	take(own.Key, "own-key.pem")
	look(here, "")
	take(other.Cert, "own.pem")
	take(other.Key, "own-key.pem")
	look(here, `tls.defaults.cert_file = "own.pem" resolves to the file in the working directory, not the different file next to `+filepath.Join(folder, "tls.hcl"))
	// If the file is in neither place, the error names the path next to the configuration file.
	missing := filepath.Join(folder, "own-key.pem")
	if err := errors.Join(os.Remove("own-key.pem"), os.Remove(missing)); err != nil {
		t.Fatal(err)
	}
	if _, err := load(Sources{Files: []string{folder}}, testHost()); err == nil || !strings.Contains(err.Error(), missing) {
		t.Errorf("without %s: %v", missing, err)
	}
}

func TestValidateWithoutCertificates(t *testing.T) {
	own := certstest.NewAuthority(t, "ca").Issue(t, "one")
	absent := filepath.Join(t.TempDir(), "absent")
	validating := testHost()
	validating.starts = false
	for files, valid := range map[string]bool{
		fmt.Sprintf("ca_file = %q", absent):                           true,
		fmt.Sprintf("ca_path = %q", absent):                           true,
		fmt.Sprintf("cert_file = %q key_file = %q", absent, absent):   true,
		fmt.Sprintf("cert_file = %q key_file = %q", own.Cert, absent): true,
		fmt.Sprintf("ca_file = %q", own.Key):                          false,
	} {
		text := "tls { defaults { " + files + " } }"
		if _, err := resolved(testHost(), server, text); err == nil {
			t.Errorf("an agent starts with %s", files)
		}
		c, err := resolved(validating, server, text)
		if (err == nil) != valid {
			t.Errorf("%s: got %v", files, err)
		} else if valid && strings.Count(fmt.Sprint(c.Warnings), "will not start") != 1 {
			t.Errorf("%s: warnings %q", files, c.Warnings)
		}
	}
}
