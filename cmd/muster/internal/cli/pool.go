package cli

import (
	"bytes"
	"context"
	"flag"
	"net/http"
	"net/url"
	"time"

	"github.com/hashicorp/consul/api"
)

// DefineSource declares the -from flags, which select a Consul agent to copy from. Environment
// variables do not apply to this connection, so Muster's credentials are never sent there.
func (c *Connection) DefineSource(flags *flag.FlagSet) {
	c.lookup = func(string) string { return "" }
	flags.StringVar((*string)(&c.Address), "from", "", "The `address` of Consul's HTTP API: host:port, or an http://, https:// or unix:// URL.")
	flags.StringVar((*string)(&c.tokenFile), "from-token-file", "", "A `file` that contains a Consul management token.")
	flags.StringVar((*string)(&c.caFile), "from-ca-file", "", "A `file` of CA certificates for verifying Consul.")
	flags.StringVar((*string)(&c.clientCert), "from-client-cert", "", "The client certificate `file` for mTLS with Consul.")
	flags.StringVar((*string)(&c.clientKey), "from-client-key", "", "The private key `file` of the certificate in -from-client-cert.")
	flags.StringVar((*string)(&c.tlsServerName), "from-tls-server-name", "", "The `name` to verify in Consul's certificate.")
}

// Pool sends many concurrent requests to one agent, and reuses their connections.
type Pool struct {
	// HasToken reports whether the requests carry an ACL token.
	HasToken bool

	connection *Connection
	config     *api.Config
	transport  *http.Transport
	timeout    time.Duration
}

// Pool returns a pool that keeps up to size idle connections.
func (c *Connection) Pool(size int) (*Pool, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	resolved := config.HttpClient.Transport.(*resolvedTransport)
	p := &Pool{resolved.token != "", c, config, resolved.base.(*http.Transport), config.HttpClient.Timeout}
	p.transport.MaxIdleConnsPerHost = size
	p.transport.DisableCompression = true // compressing bulk reads would load the servers
	config.HttpClient.Timeout = 0         // only the idle timeout applies
	return p, nil
}

// Close closes the idle connections.
func (p *Pool) Close() { p.transport.CloseIdleConnections() }

// Do sends a request and returns the response, whatever its status. For a blocking query, wait is
// the query's wait time, which is added to the idle timeout. path must already be escaped.
func (p *Pool) Do(ctx context.Context, method, path string, parameters url.Values, body []byte, wait time.Duration) (status int, response *Stream, err error) {
	return p.connection.openStream(ctx, p.config, Request{Method: method, Path: path, Query: parameters, Body: bytes.NewReader(body)}, p.timeout+wait)
}
