package listen

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/loop"
)

// This file applies changed TLS settings to connections that are already open.
// crypto/tls verifies a client only during the handshake.

// VerifyTLS returns an error if a server with config would reject the client of an open connection,
// which was established at the given time. It accepts a certificate that has expired since then,
// because such a connection also stays open if the settings do not change.
func VerifyTLS(config *tls.Config, state tls.ConnectionState, established time.Time) error {
	switch {
	case config == nil:
		return nil
	case state.Version < config.MinVersion:
		return fmt.Errorf("%s is older than tls_min_version", tls.VersionName(state.Version))
	case state.Version < tls.VersionTLS13 && len(config.CipherSuites) > 0 && !slices.Contains(config.CipherSuites, state.CipherSuite):
		return fmt.Errorf("%s is not in tls_cipher_suites", tls.CipherSuiteName(state.CipherSuite))
	case config.ClientAuth != tls.RequireAndVerifyClientCert:
		return nil
	case len(state.PeerCertificates) == 0:
		return errors.New("the connection has no client certificate, which verify_incoming requires")
	}
	options := x509.VerifyOptions{Roots: config.ClientCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range state.PeerCertificates[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := state.PeerCertificates[0].Verify(options)
	if err != nil {
		options.CurrentTime = established
		_, err = state.PeerCertificates[0].Verify(options)
	}
	return err
}

// TLSTracker closes connections that the current settings, of type S, reject. The zero value
// is ready to use.
type TLSTracker[S comparable] struct {
	mu    sync.Mutex
	conns map[net.Conn]*tracked[S]
}

type tracked[S comparable] struct {
	settings S // the settings with which the connection was last checked
	check    func(S) error
}

// Add tracks a connection that was accepted under settings. Whenever the settings change, check is
// called with the new ones. If it returns an error, it is called again after a grace period, and conn
// is closed if it still returns one.
func (t *TLSTracker[S]) Add(conn net.Conn, settings S, check func(S) error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conns == nil {
		t.conns = make(map[net.Conn]*tracked[S])
	}
	t.conns[conn] = &tracked[S]{settings, check}
}

// Remove stops tracking a connection.
func (t *TLSTracker[S]) Remove(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, conn)
}

// Run checks the connections against the current settings until ctx ends.
func (t *TLSTracker[S]) Run(ctx context.Context, current func() S, logger *slog.Logger) {
	for range loop.Ticks(ctx, checkInterval) {
		rejected := t.outdated(current)
		maps.DeleteFunc(rejected, func(_ net.Conn, c *tracked[S]) bool { return c.check(c.settings) == nil })
		if len(rejected) == 0 {
			continue
		}
		time.AfterFunc(gracePeriod, func() {
			settings, log := current(), logger.Warn // only once, because one change can affect thousands of connections
			for conn, c := range rejected {
				if err := c.check(settings); err != nil && conn.Close() == nil {
					log("closing a connection that the new security settings reject", "from", conn.RemoteAddr(), "reason", err)
					log = logger.Debug
				}
			}
		})
	}
}

// outdated returns the connections that were last checked with other settings than the current
// ones, and updates their settings. The caller checks them without holding t.mu, because that is
// slow.
func (t *TLSTracker[S]) outdated(current func() S) map[net.Conn]*tracked[S] {
	t.mu.Lock()
	defer t.mu.Unlock()
	settings := current() // read under the lock, so no connection has newer settings
	found := make(map[net.Conn]*tracked[S])
	for conn, c := range t.conns {
		if c.settings != settings {
			c.settings, found[conn] = settings, c
		}
	}
	return found
}
