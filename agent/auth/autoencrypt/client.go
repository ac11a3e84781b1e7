package autoencrypt

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// CertStore is the part of [certs.Store] that a [Client] uses.
type CertStore interface {
	SetIssued(*tls.Certificate)
	Distrusted() <-chan struct{}
}

// Dialer connects to the [Issuer] on the server with a node ID; see [rpc.Dialer].
type Dialer interface {
	DialSigning(ctx context.Context, id string) (net.Conn, error)
}

// ClientConfig configures a [Client].
type ClientConfig struct {
	Names      Names
	Datacenter string
	// Path is the file for the certificate and its key. If it is empty, nothing is stored.
	Path string
	// Tokens is nil if ACLs are disabled.
	Tokens *tokens.Tokens
	Pool   interface{ LiveServerIDs() []string }
	// Members resolves the addresses for [Client.Resolve].
	Members rpc.Resolver
	Dialer  Dialer
	// Store provides the current CA certificate.
	Store Reader
	Certs CertStore
	// Installed is called after each certificate that Run obtains.
	Installed func()
	Logger    *slog.Logger
}

// Client keeps a client agent supplied with a certificate.
type Client struct {
	cfg     ClientConfig
	leaf    atomic.Pointer[x509.Certificate]
	ready   chan struct{} // closed once leaf is set
	joined  chan struct{}
	renewAt time.Time // wall-clock time; zero means now
}

// NewClient returns a Client, and installs the certificate from the file cfg.Path if there is one.
// It installs even an expired certificate, so that an agent can always restart while the servers
// are down.
func NewClient(cfg ClientConfig) *Client {
	c := &Client{cfg: cfg, ready: make(chan struct{}), joined: make(chan struct{}, 1)}
	if cfg.Path == "" {
		return c
	}
	stored, err := certs.ReadCertificate(cfg.Path, cfg.Path)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			cfg.Logger.Warn("Ignoring the stored auto_encrypt certificate", "error", err)
		}
		return c
	}
	c.install(stored)
	if c.hasNames(stored.Leaf) {
		c.renewAt = stored.Leaf.NotBefore.Add(halfLife(stored.Leaf))
	}
	return c
}

// hasNames reports whether a certificate has exactly the configured names.
func (c *Client) hasNames(leaf *x509.Certificate) bool {
	n := &c.cfg.Names
	return len(leaf.URIs) == 1 && leaf.URIs[0].Path == n.spiffePath(c.cfg.Datacenter) &&
		slices.Equal(leaf.DNSNames, n.dnsNames()) && slices.EqualFunc(leaf.IPAddresses, n.ipAddresses(), net.IP.Equal)
}

// halfLife returns a random 45 to 55 percent of a certificate's lifetime. The certificate is
// renewed after that time.
func halfLife(leaf *x509.Certificate) time.Duration {
	return time.Duration(float64(leaf.NotAfter.Sub(leaf.NotBefore)) * (0.45 + rand.Float64()/10))
}

func (c *Client) install(certificate *tls.Certificate) {
	c.cfg.Certs.SetIssued(certificate)
	if c.leaf.Swap(certificate.Leaf) == nil {
		close(c.ready)
	}
}

// Ready reports whether the agent has a certificate.
func (c *Client) Ready() bool { return c.leaf.Load() != nil }

// Resolve returns the address of the server with a node ID. It returns an error while this agent
// waits for its first certificate, because the server would reject the connection.
func (c *Client) Resolve(id string) (string, error) {
	if !c.Ready() {
		return "", errors.New("waiting for an auto_encrypt certificate")
	}
	return c.cfg.Members.Resolve(id)
}

// Expiry returns when the certificate expires. It requires [Client.Ready].
func (c *Client) Expiry() time.Time { return c.leaf.Load().NotAfter }

// Joined tells the client that the agent has joined its cluster, so that it retries at once and
// resets its backoff. Joined blocks until the agent has a certificate or ctx is done.
func (c *Client) Joined(ctx context.Context) {
	loop.Wake(c.joined)
	select {
	case <-c.ready:
	case <-ctx.Done():
	}
}

// Run obtains and renews the certificate until ctx is done.
func (c *Client) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if !time.Now().Before(c.renewAt) {
			c.renew(ctx)
		}
		// Pause before the next check. Otherwise, a server that keeps rejecting the certificate's
		// CA would make the agent request certificates in a tight loop.
		backoff.Sleep(ctx, firstRetry)
		distrusted := pause(ctx, checkInterval, c.cfg.Certs.Distrusted())
		if ctx.Err() == nil && c.caChanged(ctx, distrusted) {
			c.renewAt = time.Time{}
		}
	}
	return nil
}

// caChanged reports whether the servers' CA differs from the CA that signed the agent's
// certificate. That happens when the cluster is rebuilt, or restored from another cluster's
// snapshot.
//
// caChanged reads the servers' CA with a query. With verify_incoming, servers that have another CA
// reject that query too. If the query fails, caChanged therefore returns its argument distrusted,
// which is true if a server's TLS handshake did not list the agent's CA among the accepted CAs.
func (c *Client) caChanged(ctx context.Context, distrusted bool) bool {
	timeout := requestTimeout
	if distrusted {
		timeout = firstRetry // the query will probably fail, and the agent needs a certificate soon
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	value, _, err := c.cfg.Store.Read(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, &catalog.CARootQuery{})
	stored, _ := value.(*catalog.CARoot)
	if stored == nil { // the query has failed, or the cluster has no CA
		return err != nil && distrusted
	}
	root, err := x509.ParseCertificate(stored.Certificate)
	return err == nil && c.leaf.Load().CheckSignatureFrom(root) != nil
}

// renew requests a certificate until it gets one or ctx is done. A renewal is the same request as
// the first one, and does not use the old certificate, so an agent whose certificate has expired
// can still renew it.
func (c *Client) renew(ctx context.Context) {
	for wait := firstRetry; ctx.Err() == nil; {
		next := time.Now().Add(wait - rand.N(wait/10))
		certificate, err := c.fetch(ctx)
		switch {
		case err == nil:
			c.adopt(certificate)
			return
		case errors.Is(err, errNoServer) && wait == firstRetry: // normal just after a start
			c.cfg.Logger.Info("Waiting for a server to issue an auto_encrypt certificate")
		case ctx.Err() == nil:
			c.cfg.Logger.Warn("Cannot obtain an auto_encrypt certificate, will retry", "retry_in", wait, "error", err, incident.AutoEncrypt.Attr())
		}
		wait = backoff.Next(wait, maxRetry)
		if pause(ctx, time.Until(next), c.joined) {
			wait = firstRetry
		}
	}
}

// adopt stores and installs a new certificate.
func (c *Client) adopt(certificate *tls.Certificate) {
	if err := save(c.cfg.Path, certificate); err != nil {
		c.cfg.Logger.Error("Cannot store the auto_encrypt certificate; the next start may need a server", "error", err)
	}
	c.install(certificate)
	// Count from now rather than from NotBefore, so that the time is right even if the server's
	// clock differs.
	c.renewAt = time.Now().Round(0).Add(halfLife(certificate.Leaf))
	c.cfg.Logger.Info("Obtained an auto_encrypt certificate", "expires", certificate.Leaf.NotAfter.Format(time.RFC3339))
	c.cfg.Installed()
}

// pause waits for d, and reports whether wake ended it early.
func pause(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	case <-ctx.Done():
	case <-time.After(d):
	}
	return false
}

// Gate wraps l so that every accepted connection is closed at once, until the agent has a
// certificate. The agent still binds its ports at startup, so that a port conflict makes the start
// fail.
func (c *Client) Gate(l net.Listener) net.Listener { return gate{l, c} }

type gate struct {
	net.Listener
	client *Client
}

// Accept implements [net.Listener].
func (g gate) Accept() (net.Conn, error) {
	for {
		conn, err := g.Listener.Accept()
		if err != nil || g.client.Ready() {
			return conn, err
		}
		_ = conn.Close()
	}
}
