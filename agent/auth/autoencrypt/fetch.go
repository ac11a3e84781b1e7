package autoencrypt

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

var errNoServer = errors.New("no server is known or alive; check retry_join")

// fetch generates a new ECDSA P-256 key, and asks the servers in random order until one of them
// issues a certificate for the key.
func (c *Client) fetch(ctx context.Context) (*tls.Certificate, error) {
	servers := c.cfg.Pool.LiveServerIDs()
	if len(servers) == 0 {
		return nil, errNoServer
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	r := &request{Names: c.cfg.Names, Token: c.cfg.Tokens.Agent()}
	r.PublicKey, err = x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	var reasons []string
	for _, i := range mathrand.Perm(len(servers)) {
		leaf, err := c.exchange(ctx, servers[i], r)
		if err == nil {
			return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
		}
		if !slices.Contains(reasons, err.Error()) {
			reasons = append(reasons, err.Error())
		}
	}
	return nil, errors.New(strings.Join(reasons, "; "))
}

// exchange sends a request to one server.
func (c *Client) exchange(ctx context.Context, server string, r *request) (*x509.Certificate, error) {
	dialCtx, cancelDial := context.WithTimeout(ctx, requestTimeout)
	defer cancelDial()
	conn, err := c.cfg.Dialer.DialSigning(dialCtx, server)
	if err != nil {
		return nil, err
	}
	// The request has its own timeout, because the dial to a distant server takes seconds.
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var reply response
	if err = json.NewEncoder(conn).Encode(r); err == nil {
		reply, err = receive[response](conn)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("the server at %s did not respond within %v", conn.RemoteAddr(), requestTimeout)
	case err != nil:
		return nil, fmt.Errorf("the request to the server at %s failed: %w", conn.RemoteAddr(), err)
	case reply.Error != "":
		return nil, errors.New(reply.Error)
	}
	return x509.ParseCertificate(reply.Certificate)
}

// save writes a certificate and its key to one file, so that a crash cannot separate them. An
// empty path saves nothing.
func save(path string, c *tls.Certificate) error {
	if path == "" {
		return nil
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return err
	}
	return atomicfile.Replace(path, ".*.tmp", slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	), 0o600)
}
