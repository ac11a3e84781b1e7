package check

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/internal/text/charset"
)

// Defaults for the address of the Docker API.
const (
	defaultDockerHost    = "unix:///var/run/docker.sock"
	defaultDockerPort    = "2375"
	defaultDockerTLSPort = "2376"
)

// dockerHost reads the same environment variables as Docker's client. It returns a
// transport and the base URL of the engine.
func dockerHost(env func(string) string) (*http.Transport, string, error) {
	transport := &http.Transport{
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: MaxResponseHeader,
	}
	host := cmp.Or(env("DOCKER_HOST"), defaultDockerHost)
	scheme, address, ok := strings.Cut(host, "://")
	if !ok {
		scheme, address = "tcp", host
	}
	secure := scheme == "https"
	switch scheme {
	case "unix":
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", address)
		}
		return transport, "http://docker", nil
	case "tcp", "http":
		secure = env("DOCKER_TLS") != "" || env("DOCKER_TLS_VERIFY") != "" || env("DOCKER_CERT_PATH") != ""
	case "https":
	default:
		return nil, "", fmt.Errorf("DOCKER_HOST is %q, but must begin with unix://, tcp://, http:// or https://", host)
	}
	if !secure {
		return transport, "http://" + withPort(scheme, address, defaultDockerPort), nil
	}
	// Docker's client uses TLS without verification unless DOCKER_TLS_VERIFY is set.
	config, err := dockerTLS(env, scheme == "https" || env("DOCKER_TLS_VERIFY") != "")
	if err != nil {
		return nil, "", fmt.Errorf("cannot use the certificates for DOCKER_HOST %q: %w", host, err)
	}
	transport.TLSClientConfig = config
	return transport, "https://" + withPort(scheme, address, defaultDockerTLSPort), nil
}

// withPort adds the default port of Docker to a tcp:// address without a port.
func withPort(scheme, address, port string) string {
	host, path, _ := strings.Cut(address, "/")
	if _, _, err := net.SplitHostPort(host); err == nil || scheme != "tcp" {
		return strings.TrimSuffix(address, "/")
	}
	return strings.TrimSuffix(net.JoinHostPort(strings.Trim(host, "[]"), port)+"/"+path, "/")
}

// dockerTLS loads the certificates from DOCKER_CERT_PATH, or else from the configuration directory
// of Docker's client. The CA file is needed only if verify is set, and the client certificate is
// optional.
func dockerTLS(env func(string) string, verify bool) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: !verify}
	folder := cmp.Or(env("DOCKER_CERT_PATH"), env("DOCKER_CONFIG"), filepath.Join(env("HOME"), ".docker"))
	chosen := env("DOCKER_CERT_PATH") != ""
	if verify {
		roots, err := loadDockerCA(filepath.Join(folder, "ca.pem"))
		if err != nil && (chosen || !errors.Is(err, fs.ErrNotExist)) {
			return nil, err
		}
		config.RootCAs = roots // nil means the CAs of the system
	}
	certificate, key := filepath.Join(folder, "cert.pem"), filepath.Join(folder, "key.pem")
	if missing(certificate) && missing(key) && !(chosen && missing(folder)) {
		return config, nil
	}
	certificatePEM, err := readPEM(certificate)
	if err != nil {
		return nil, err
	}
	keyPEM, err := readPEM(key)
	if err != nil {
		return nil, err
	}
	own, err := tls.X509KeyPair(certificatePEM, keyPEM)
	if err != nil {
		return nil, err
	}
	config.Certificates = []tls.Certificate{own}
	return config, nil
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// loadDockerCA loads a CA file.
func loadDockerCA(path string) (*x509.CertPool, error) {
	text, err := readPEM(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificate", path)
	}
	return roots, nil
}

// readPEM reads a PEM file in any Unicode encoding and with any line ending.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// If decoding fails, use the bytes as they are. The text between the PEM blocks may be in a
	// legacy encoding, and encoding/pem ignores that text.
	if decoded, err := charset.Decode(text); err == nil {
		text = decoded
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
}
