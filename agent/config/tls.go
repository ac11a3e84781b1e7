package config

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/certs"
)

// tls resolves the TLS settings for RPC between agents and for HTTPS. It reads the certificate
// files to check that they are usable. That lets "muster validate" report the line of the
// configuration that names a bad file.
func (r *resolver) tls() {
	c := r.out
	c.TLS.Internal, c.TLS.HTTPS = r.tlsSection("internal_rpc"), r.tlsSection("https")
	c.TLS.CheckName = r.text("server_name")
	c.AgentTLSForChecks = r.boolean("enable_agent_tls_for_checks")
	if hostname := r.tlsKey("internal_rpc", "verify_server_hostname"); r.boolean(hostname) {
		c.TLS.Internal.VerifyOutgoing = true
		c.TLS.Internal.ServerName = "server." + c.Datacenter + "." + strings.TrimSuffix(c.Domain, ".")
	}
	r.autoEncrypt()
	for _, s := range []struct {
		section string
		certs.Settings
	}{{"internal_rpc", c.TLS.Internal}, {"https", c.TLS.HTTPS}} {
		r.tlsFiles(s.section, s.Settings)
	}
	r.tlsSuites("grpc")
}

// tlsKey returns the path of the key that supplies a field for a section of the tls block. That is
// the section's own key if it is set, and otherwise the key in tls.defaults.
func (r *resolver) tlsKey(section, field string) string {
	path := "tls." + section + "." + field
	if s, ok := r.in[path]; ok && s.value != "" {
		return path
	}
	return "tls.defaults." + field
}

func (r *resolver) tlsSection(name string) certs.Settings {
	s := certs.Settings{
		CAFile:         r.file(r.tlsKey(name, "ca_file")),
		CertFile:       r.file(r.tlsKey(name, "cert_file")),
		KeyFile:        r.file(r.tlsKey(name, "key_file")),
		VerifyIncoming: r.boolean(r.tlsKey(name, "verify_incoming")),
		VerifyOutgoing: r.boolean(r.tlsKey(name, "verify_outgoing")),
		MinVersion:     r.tlsVersion(name),
		CipherSuites:   r.tlsSuites(name),
	}
	// The section's own ca_path takes precedence over a ca_file from tls.defaults.
	if folder := "tls." + name + ".ca_path"; s.CAFile == "" || (r.text(folder) != "" && r.text("tls."+name+".ca_file") == "") {
		s.CAFile, s.CAPath = "", r.file(r.tlsKey(name, "ca_path"))
	}
	return s
}

// tlsFiles reads the CA, certificate and key files of a section of the tls block. It reports files
// that are unusable, and verification settings that lack a file they need.
func (r *resolver) tlsFiles(section string, s certs.Settings) {
	key := func(field string) string { return r.tlsKey(section, field) }
	if s.CAFile != "" || s.CAPath != "" {
		path := key("ca_file")
		if s.CAFile == "" {
			path = key("ca_path")
		}
		if _, err := certs.ReadAuthorities(s.CAFile, s.CAPath); err != nil {
			r.tlsFileError(path, err)
		}
	}
	switch {
	case s.CertFile != "" && s.KeyFile == "":
		r.failOnce(key("cert_file"), " needs key_file, the private key of the certificate")
	case s.CertFile == "" && s.KeyFile != "":
		r.failOnce(key("key_file"), " needs cert_file, the certificate of this private key")
	case s.CertFile != "":
		own, err := certs.ReadCertificate(s.CertFile, s.KeyFile)
		if err != nil {
			r.tlsFileError(key("cert_file"), err)
		} else if r.out.Server && s.ServerName != "" && own.Leaf.VerifyHostname(s.ServerName) != nil {
			r.note(key("cert_file"), ": the certificate in %s is not valid for %s, so agents with verify_server_hostname will reject this server; use a server's certificate, or set server = false", s.CertFile, s.ServerName)
		} else if end := own.Leaf.NotAfter; time.Now().After(end) {
			// Only warn, so that the agent still starts: DNS and plain HTTP need no certificate.
			r.note(key("cert_file"), ": the certificate in %s expired on %s: peers that verify it will reject this agent", s.CertFile, end.UTC().Format(time.DateOnly))
		}
	}
	trusts := s.CAFile != "" || s.CAPath != ""
	if s.VerifyIncoming && (!trusts || (s.CertFile == "" && !r.out.TLS.AutoEncrypt)) {
		r.failOnce(key("verify_incoming"), " = true needs ca_file or ca_path to verify clients, and cert_file and key_file to enable TLS")
	}
	if s.VerifyOutgoing && !trusts {
		path := key("verify_outgoing")
		if !r.boolean(path) {
			path = key("verify_server_hostname")
		}
		r.failOnce(path, " = true needs ca_file or ca_path to verify servers")
	}
}

// tlsFileError reports a TLS file that cannot be used. When the configuration is only validated, a
// missing or unreadable file is just a warning, because validation often runs on another host or as
// another user.
func (r *resolver) tlsFileError(path string, err error) {
	if r.host.starts || (!errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission)) {
		r.failOnce(path, ": %v", err)
		return
	}
	warning := fmt.Sprintf("%v: %s: %v; the agent will not start without this file", r.in[path].pos, path, err)
	if !slices.Contains(r.out.Warnings, warning) {
		r.out.Warnings = append(r.out.Warnings, warning)
	}
}

// failOnce is like [resolver.fail], but skips an error that is already recorded. Several TLS
// sections can inherit the same bad value from tls.defaults. The message includes the deprecated
// name of the key if the user wrote that name.
func (r *resolver) failOnce(path, format string, args ...any) {
	s := r.in[path]
	err := positionError{s.pos, s.name(table.paths[path].key) + fmt.Sprintf(format, args...)}
	if !slices.Contains(r.errs.list, error(err)) {
		r.errs.append(err)
	}
}

// file returns the absolute path of the file or directory that a key names.
//
// As in Consul, a relative path is resolved against the agent's working directory. If nothing
// exists there, it is resolved against the directory of the configuration file. A configuration
// file can therefore be moved together with the files that it names. If both files exist and
// differ, a warning says which one the agent uses.
func (r *resolver) file(key string) string {
	name := r.text(key)
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	source := r.in[key].pos.File
	beside := filepath.Join(filepath.Dir(source), name)
	_, missing := os.Stat(name)
	_, absent := os.Stat(beside)
	switch {
	case errors.Is(missing, fs.ErrNotExist):
		name = beside
	case missing == nil && absent == nil && differ(name, beside):
		r.note(key, " = %q resolves to the file in the working directory, not the different file next to %s: use an absolute path", shorten(name), source)
	}
	// Make the path absolute, because the agent's working directory may change after startup.
	return absolutePath(name)
}

// differ reports whether both files are readable and their contents differ.
func differ(a, b string) bool {
	one, err := readFile(a)
	other, failed := readFile(b)
	return err == nil && failed == nil && !bytes.Equal(one, other)
}

// tlsVersion returns the minimum TLS version of a section of the tls block, or zero for the
// default.
func (r *resolver) tlsVersion(section string) uint16 {
	return map[string]uint16{
		"TLSv1_0": tls.VersionTLS10, "TLSv1_1": tls.VersionTLS11, "TLSv1_2": tls.VersionTLS12, "TLSv1_3": tls.VersionTLS13,
	}[r.text(r.tlsKey(section, "tls_min_version"))]
}

// tlsSuites returns the cipher suites of a section of the tls block, or nil for Go's defaults.
func (r *resolver) tlsSuites(section string) []uint16 {
	path := r.tlsKey(section, "tls_cipher_suites")
	text := strings.TrimSpace(r.text(path))
	if text == "" {
		return nil
	}
	if r.tlsVersion(section) == tls.VersionTLS13 {
		r.failOnce(path, " and tls_min_version = \"TLSv1_3\" are mutually exclusive: TLS 1.3 cipher suites are not configurable")
		return nil
	}
	var ids []uint16
	for name := range strings.SplitSeq(text, ",") {
		id, fault := cipherSuite(strings.TrimSpace(name))
		if fault != "" {
			r.failOnce(path, ": %s", fault)
		}
		ids = append(ids, id)
	}
	return ids
}

// cipherSuite returns the ID of the cipher suite with the given IANA name. If the suite cannot be
// used, fault explains why.
func cipherSuite(name string) (id uint16, fault string) {
	var names []string
	for _, suite := range tls.CipherSuites() {
		chosen := slices.Contains(suite.SupportedVersions, tls.VersionTLS12)
		if chosen {
			names = append(names, suite.Name)
		}
		switch {
		case name != suite.Name && name+"_SHA256" != suite.Name:
		case !chosen:
			return 0, fmt.Sprintf("%s is a TLS 1.3 cipher suite, and those are not configurable", name)
		default:
			return suite.ID, ""
		}
	}
	for _, suite := range tls.InsecureCipherSuites() {
		if name == suite.Name {
			return 0, fmt.Sprintf("%s is insecure; the supported suites are %s", name, strings.Join(names, ", "))
		}
	}
	return 0, fmt.Sprintf("unknown cipher suite %q; the supported suites are %s", shorten(name), strings.Join(names, ", "))
}
