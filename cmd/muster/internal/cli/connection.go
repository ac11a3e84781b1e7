package cli

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/charset"
)

// defaultAddress is where an agent listens unless it is told otherwise.
const defaultAddress = "127.0.0.1:8500"

// sharedFlag marks the flags that many commands have, so that help can list
// them after the command's own.
type sharedFlag interface{ shared() }

// sharedString and sharedBool are flags of that kind.
type (
	sharedString string
	sharedBool   bool
)

func (s *sharedString) String() string         { return string(*s) }
func (s *sharedString) Set(value string) error { *s = sharedString(value); return nil }
func (s *sharedString) shared()                {}

func (b *sharedBool) String() string   { return strconv.FormatBool(bool(*b)) }
func (b *sharedBool) IsBoolFlag() bool { return true }
func (b *sharedBool) shared()          {}
func (b *sharedBool) Set(value string) error {
	parsed, err := strconv.ParseBool(value)
	*b = sharedBool(parsed)
	return err
}

// Connection is how to reach an agent, as the flags of a command say; the
// environment says what they leave open.
type Connection struct {
	Address       sharedString
	Token         sharedString
	tokenFile     sharedString
	caFile        sharedString
	caPath        sharedString
	clientCert    sharedString
	clientKey     sharedString
	tlsServerName sharedString
	Datacenter    sharedString
	Stale         sharedBool
	// ignored takes the flags that only make sense with namespaces and
	// partitions, which Muster does not have: scripts may give them.
	ignored sharedString

	// createsToken is whether the command makes the token that others then present.
	createsToken bool

	// Received counts the bytes of answers that are read while they arrive.
	Received atomic.Int64
	// timeout is how long a request may take; zero is what the environment says.
	timeout time.Duration

	// lookup reads the environment; nil means that of the process.
	lookup func(name string) string
}

// Define declares the flags of every command that talks to an agent.
func (c *Connection) Define(flags *flag.FlagSet) {
	c.createsToken = flags.Name() == "muster acl bootstrap" || flags.Name() == "muster login"
	flags.Var(&c.Address, "http-addr", "The `address` of the agent's HTTP interface: host:port, or a URL with http://, https:// or unix://.\nA path before /v1 may follow. Or set MUSTER_HTTP_ADDR. Default: "+defaultAddress+".")
	flags.Var(&c.Token, "token", "The `secret` of an ACL token. Or set MUSTER_HTTP_TOKEN.")
	flags.Var(&c.tokenFile, "token-file", "A `file` that holds the secret; it counts before -token. Or set MUSTER_HTTP_TOKEN_FILE.")
	flags.Var(&c.caFile, "ca-file", "A `file` of certificate authorities to trust. Or set MUSTER_CACERT.")
	flags.Var(&c.caPath, "ca-path", "A `folder` of certificate authorities to trust. Or set MUSTER_CAPATH.")
	flags.Var(&c.clientCert, "client-cert", "A `file` with the certificate to present. Or set MUSTER_CLIENT_CERT.")
	flags.Var(&c.clientKey, "client-key", "A `file` with the key of that certificate. Or set MUSTER_CLIENT_KEY.")
	flags.Var(&c.tlsServerName, "tls-server-name", "The `name` to expect in the agent's certificate. Or set MUSTER_TLS_SERVER_NAME.")
	flags.Var(&c.ignored, "partition", "Accepted and ignored: there are no `partitions`.")
}

// DefineServer declares the flags of commands whose answer comes from a server.
func (c *Connection) DefineServer(flags *flag.FlagSet) {
	flags.Var(&c.Datacenter, "datacenter", "The `name` of the datacenter to ask, if not the agent's own.")
	flags.Var(&c.Stale, "stale", "Let any server answer from what it knows, even without a leader.")
	flags.Var(&c.ignored, "namespace", "Accepted and ignored: there are no `namespaces`.")
}

// QueryOptions is how to read.
func (c *Connection) QueryOptions() *api.QueryOptions {
	return &api.QueryOptions{AllowStale: bool(c.Stale)}
}

// Client makes a client for the agent that flags and environment name.
func (c *Connection) Client() (*api.Client, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	client, err := api.NewClient(config)
	if err != nil {
		return nil, c.AddressError(err)
	}
	return client, nil
}

// Config is how to reach the agent that flags and environment name.
func (c *Connection) Config() (*api.Config, error) {
	token, err := c.secret()
	if err != nil {
		return nil, err
	}
	transport, err := c.transport()
	if err != nil {
		return nil, err
	}
	limit, err := c.Timeout()
	if err != nil {
		return nil, err
	}
	address := c.ServerAddress()
	scheme := "http"
	switch useTLS, err := c.environmentBool("HTTP_SSL", false); {
	case err != nil:
		return nil, err
	case useTLS:
		scheme = "https"
	}
	if socket, ok := strings.CutPrefix(address, "unix://"); ok {
		dialSocket(transport, socket)
		address, scheme = "localhost", "http"
	}
	return &api.Config{
		// With a slash at its end, the library would ask for //v1, and so the host v1.
		Address:    strings.TrimRight(address, "/"),
		Scheme:     scheme,
		Token:      unresolvedToken,
		Datacenter: string(c.Datacenter),
		HttpAuth:   c.basicAuth(),
		HttpClient: &http.Client{
			Transport:     &resolvedTransport{base: transport, token: token},
			CheckRedirect: stayOnPath,
			Timeout:       limit,
		},
	}, nil
}

// NewRequest makes a request to the agent without the client library, which does not
// know all questions, nor all names. What is special in a URL must be escaped in
// path.
func (c *Connection) NewRequest(ctx context.Context, config *api.Config, method, path string, parameters url.Values, body io.Reader) (*http.Request, error) {
	if c.Datacenter != "" {
		parameters.Set("dc", string(c.Datacenter))
	}
	target := baseURL(config) + path
	if len(parameters) > 0 {
		target += "?" + parameters.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, method, target, body)
	if err != nil {
		return nil, c.AddressError(err)
	}
	request.Header.Set("X-Consul-Token", config.Token)
	if config.HttpAuth != nil {
		request.SetBasicAuth(config.HttpAuth.Username, config.HttpAuth.Password)
	}
	return request, nil
}

// stayOnPath refuses to be sent to another path, as agents before this version and
// others do that tidy up slashes and dots: it would be about another key or
// service. To be sent to another address or to TLS is fine.
func stayOnPath(request *http.Request, before []*http.Request) error {
	first := before[0]
	switch {
	case request.URL.EscapedPath() != first.URL.EscapedPath():
		return fmt.Errorf("the answer to %s sends on to %s, which is something else", first.URL.EscapedPath(), request.URL.EscapedPath())
	case request.Method != first.Method:
		return fmt.Errorf("the answer sends on to %s, which would do no more than read", request.URL.Redacted())
	case len(before) >= maxRedirects:
		return fmt.Errorf("the answers send on without an end, %d times so far", maxRedirects)
	}
	return nil
}

// baseURL is what stands before the path of every request, as the client
// library reads an address: its own scheme counts, except that TLS is never
// given up, and a path may follow the host.
func baseURL(config *api.Config) string {
	scheme, host, ok := strings.Cut(config.Address, "://")
	if !ok {
		scheme, host = config.Scheme, config.Address
	}
	if config.Scheme == "https" {
		scheme = "https"
	}
	return scheme + "://" + strings.TrimSuffix(host, "/")
}

// ServerAddress is where the agent is expected, as the user wrote it.
func (c *Connection) ServerAddress() string {
	if address := c.flagOrEnv(c.Address, "HTTP_ADDR"); address != "" {
		return address
	}
	return defaultAddress
}

// secret is the token to present. A file counts before a literal, and what the
// flags say before the environment.
func (c *Connection) secret() (string, error) {
	switch {
	case c.tokenFile != "":
		return ReadToken(string(c.tokenFile))
	case c.Token != "":
		return oneLine(string(c.Token), "the value of -token")
	}
	if variable, path := c.variable("HTTP_TOKEN_FILE"); path != "" {
		token, err := ReadToken(path)
		if _, empty := errors.AsType[emptyFileError](err); empty && c.createsToken {
			return "", nil // the shell has made the file, for what the command will print
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", variable, err)
		}
		return token, err
	}
	variable, token := c.variable("HTTP_TOKEN")
	return oneLine(token, variable)
}

// oneLine returns a secret without the spaces and line ends around it. A line end inside cannot be
// sent: somebody has taken more than the secret.
func oneLine(text, where string) (string, error) {
	secret := strings.TrimSpace(text)
	if strings.ContainsFunc(secret, unicode.IsControl) {
		return "", fmt.Errorf("%s must be a secret and nothing else, but has %d lines", where, strings.Count(secret, "\n")+1)
	}
	return secret, nil
}

// ReadToken reads a file that holds a secret and nothing else.
func ReadToken(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("cannot read the token file: %w", err)
	}
	defer file.Close()
	content, err := ReadLimited(charset.NewReader(file), maxTokenFile)
	if err != nil {
		return "", fmt.Errorf("cannot read the token file %s: %w", path, err)
	}
	secret, err := oneLine(string(content), "the token file "+path)
	if err == nil && secret == "" && path != os.DevNull { // which says that there is none
		err = emptyFileError(path)
	}
	return secret, err
}

// emptyFileError is the path of a file that should hold a secret, and holds nothing: a pipe into
// it may have failed.
type emptyFileError string

// Error names the file.
func (e emptyFileError) Error() string { return fmt.Sprintf("the file %s is empty", string(e)) }

func (c *Connection) basicAuth() *api.HttpBasicAuth {
	auth := c.environment("HTTP_AUTH")
	if auth == "" {
		return nil
	}
	user, password, _ := strings.Cut(auth, ":")
	return &api.HttpBasicAuth{Username: user, Password: password}
}

// transport is set up for TLS as flags and environment say.
func (c *Connection) transport() (*http.Transport, error) {
	verify, err := c.environmentBool("HTTP_SSL_VERIFY", true)
	if err != nil {
		return nil, err
	}
	config, err := api.SetupTLSConfig(&api.TLSConfig{
		Address:            c.flagOrEnv(c.tlsServerName, "TLS_SERVER_NAME"),
		CAFile:             c.flagOrEnv(c.caFile, "CACERT"),
		CAPath:             c.flagOrEnv(c.caPath, "CAPATH"),
		CertFile:           c.flagOrEnv(c.clientCert, "CLIENT_CERT"),
		KeyFile:            c.flagOrEnv(c.clientKey, "CLIENT_KEY"),
		InsecureSkipVerify: !verify,
	})
	if err != nil {
		return nil, fmt.Errorf("cannot set up TLS%s: %w", c.tlsVariables(), err)
	}
	return &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}, nil
}

// dialSocket sends every connection of a transport to a Unix socket.
func dialSocket(transport *http.Transport, path string) {
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		var dialer net.Dialer
		return dialer.DialContext(ctx, "unix", path)
	}
}

// unresolvedToken stands for the token of the command line inside the client
// library, which would otherwise go looking for one by itself.
const unresolvedToken = "the token of the command line"

// resolvedTransport lets what the command resolved have the last word: the
// client library fills gaps from CONSUL_* by itself, even where a MUSTER_*
// variable was set, and adds tenancy that Muster does not have.
type resolvedTransport struct {
	base  http.RoundTripper
	token string
}

// RoundTrip sends one request with the resolved token, unless the request
// brings its own, and without tenancy.
func (t *resolvedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	query := request.URL.Query()
	query.Del("ns")
	query.Del("partition")
	request.URL.RawQuery = query.Encode()
	if request.Header.Get("X-Consul-Token") == unresolvedToken {
		request.Header.Del("X-Consul-Token")
		if t.token != "" {
			request.Header.Set("X-Consul-Token", t.token)
		}
	}
	response, err := t.base.RoundTrip(request)
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		// What cannot be read is missing in the error, whose status still counts.
		text, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorText))
		_ = response.Body.Close()
		response.Body = &errorText{bytes.NewReader(text)}
	}
	return response, err
}

// errorText is the body of an error, which begins anew when it is closed: for some requests, the
// client library closes it before it looks for the text.
type errorText struct{ *bytes.Reader }

// Close goes back to the beginning.
func (t *errorText) Close() error {
	_, err := t.Seek(0, io.SeekStart)
	return err
}

// ReadLimited reads everything, up to a limit in bytes.
func ReadLimited(r io.Reader, limit int64) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(content)) > limit {
		return nil, fmt.Errorf("it is larger than the limit of %d bytes", limit)
	}
	return content, nil
}
