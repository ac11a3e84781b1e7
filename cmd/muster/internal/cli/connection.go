package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"uuid"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/internal/text/charset"
)

// defaultAddress is the default address of the agent's HTTP API.
const defaultAddress = "127.0.0.1:8500"

// sharedFlag is implemented by the values of connection flags, such as -http-addr, which many
// commands share. The help text lists these flags separately.
type sharedFlag interface{ shared() }

// Value types of connection flags.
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

// Connection holds the flags that select an agent and say how to connect to it. Environment
// variables supply the values of the flags that are not set.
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
	// ignored receives the values of -namespace and -partition. Scripts that were written for
	// Consul may pass these flags, which have no effect in Muster.
	ignored sharedString

	// createsToken is set for commands that print a new token. Their output may be redirected to
	// the token file, so for them an empty token file in the environment is not an error.
	createsToken bool
	// nodeTokenFile is empty unless the command has called [Connection.UseNodeToken].
	nodeTokenFile string
	// flags is the flag set that was passed to Define, or nil. Warnings are written to its output.
	flags *flag.FlagSet
	// tokenWarning ensures that the warning about an ignored token is printed only once, even if
	// the command creates several clients.
	tokenWarning sync.Once

	// Received counts the bytes of streamed responses.
	Received atomic.Int64
	// acls records whether ACLs may have removed results from the responses so far.
	acls aclSigns
	// timeout overrides the request timeout unless it is zero.
	timeout time.Duration

	// lookup reads an environment variable. Nil means os.Getenv.
	lookup func(name string) string
}

// Define declares the flags of every command that talks to an agent. Warnings go to the output of
// flags.
func (c *Connection) Define(flags *flag.FlagSet) {
	c.flags = flags
	c.createsToken = flags.Name() == "muster acl bootstrap" || flags.Name() == "muster login"
	flags.Var(&c.Address, "http-addr", "The `address` of the agent's HTTP API: host:port, or an http://, https:// or unix:// URL with an optional path prefix. Overrides MUSTER_HTTP_ADDR. Default: "+defaultAddress+".")
	flags.Var(&c.Token, "token", "The `secret` of the ACL token. Overrides MUSTER_HTTP_TOKEN.")
	flags.Var(&c.tokenFile, "token-file", "Read the ACL token from this `file`. Overrides -token and MUSTER_HTTP_TOKEN_FILE.")
	flags.Var(&c.caFile, "ca-file", "A `file` of trusted CA certificates. Overrides MUSTER_CACERT.")
	flags.Var(&c.caPath, "ca-path", "A `directory` of trusted CA certificates. Overrides MUSTER_CAPATH.")
	flags.Var(&c.clientCert, "client-cert", "The client certificate `file` for mTLS. Overrides MUSTER_CLIENT_CERT.")
	flags.Var(&c.clientKey, "client-key", "The private key `file` of the client certificate. Overrides MUSTER_CLIENT_KEY.")
	flags.Var(&c.tlsServerName, "tls-server-name", "The `name` to verify in the agent's certificate. Overrides MUSTER_TLS_SERVER_NAME.")
	flags.Var(&c.ignored, "partition", "A partition `name`. Accepted for Consul compatibility and ignored.")
}

// DefineServer is like [Connection.Define], for a command whose requests the agent forwards to a
// server. It also declares -datacenter, -stale and -namespace.
func (c *Connection) DefineServer(flags *flag.FlagSet) {
	c.Define(flags)
	c.defineForwarding(flags)
}

func (c *Connection) defineForwarding(flags *flag.FlagSet) {
	flags.Var(&c.Datacenter, "datacenter", "The `name` of the datacenter to query. Default: the agent's datacenter.")
	flags.Var(&c.Stale, "stale", "Use the stale consistency mode: any server may respond, even without a leader.")
	flags.Var(&c.ignored, "namespace", "A namespace `name`. Accepted for Consul compatibility and ignored.")
}

// DefineDatacenter is like [Connection.DefineServer], for a command that needs current data. Such a
// command accepts the other two flags, but ignores them, and its help does not list them.
func (c *Connection) DefineDatacenter(flags *flag.FlagSet) {
	c.Define(flags)
	all := flag.NewFlagSet("", flag.ContinueOnError)
	c.defineForwarding(all)
	all.VisitAll(func(f *flag.Flag) {
		if f.Name != "datacenter" {
			f.Value = ignoredFlag{isBoolFlag(f)}
		}
		flags.Var(f.Value, f.Name, f.Usage)
	})
}

// ignoredFlag is the value of a flag that has no effect.
type ignoredFlag struct{ isBool bool }

func (ignoredFlag) String() string     { return "" }
func (ignoredFlag) Set(string) error   { return nil }
func (f ignoredFlag) IsBoolFlag() bool { return f.isBool }
func (ignoredFlag) shared()            {}

// QueryOptions returns the options for a read.
func (c *Connection) QueryOptions() *api.QueryOptions {
	return &api.QueryOptions{AllowStale: bool(c.Stale)}
}

// Client returns an API client for the agent.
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

// Config resolves the flags and environment into a client configuration.
func (c *Connection) Config() (*api.Config, error) {
	token, err := c.Secret()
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
	resolved := &resolvedTransport{base: transport, token: token, acls: &c.acls}
	config := &api.Config{
		// With a trailing slash in the address, the library would request the path //v1/..., in
		// which v1 would be parsed as a host name.
		Address:    strings.TrimRight(address, "/"),
		Scheme:     scheme,
		Token:      unresolvedToken,
		Datacenter: string(c.Datacenter),
		HttpAuth:   c.basicAuth(),
		HttpClient: &http.Client{
			Transport:     resolved,
			CheckRedirect: stayOnPath,
			Timeout:       limit,
		},
	}
	resolved.failover = newFailover(c.withFallbacks(config))
	if resolved.failover != nil && c.environment("HTTP_TIMEOUT") == "" {
		resolved.failover.dial = dialPromptly
		transport.DialContext = resolved.failover.dial
	}
	return config, nil
}

// stayOnPath is the redirect policy of the HTTP client. It rejects a redirect to another path,
// because that path would address a different key or service. Consul agents and proxies send such
// redirects to normalize slashes and dots. It allows redirects to another host or to HTTPS.
func stayOnPath(request *http.Request, before []*http.Request) error {
	first := before[0]
	switch {
	case request.URL.EscapedPath() != first.URL.EscapedPath():
		return fmt.Errorf("refusing a redirect from %s to a different path, %s", first.URL.EscapedPath(), request.URL.EscapedPath())
	case request.Method != first.Method:
		return fmt.Errorf("refusing a redirect to %s that changes the request method", request.URL.Redacted())
	case len(before) >= maxRedirects:
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	return nil
}

// baseURL returns the URL that precedes the API paths, without a trailing slash. It interprets
// config.Address as the client library does. A scheme in the address takes precedence over
// config.Scheme, unless that would disable TLS. A path prefix may follow the host.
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

// ServerAddress returns the agent's address as the user wrote it.
func (c *Connection) ServerAddress() string {
	return cmp.Or(c.flagOrEnv(c.Address, "HTTP_ADDR"), defaultAddress)
}

// Secret returns the ACL token. Flags take precedence over environment variables. Among flags and
// among variables, a token file takes precedence over a token that is given directly.
func (c *Connection) Secret() (string, error) {
	switch {
	case c.tokenFile != "":
		return ReadToken(string(c.tokenFile))
	case c.Token != "":
		return trimSecret(string(c.Token), "the value of -token")
	}
	if variable, path := c.variable("HTTP_TOKEN_FILE"); path != "" {
		token, err := ReadToken(path)
		if _, empty := errors.AsType[emptyFileError](err); empty && c.createsToken {
			// The shell has just created the empty file, to redirect this command's output to it.
			return "", nil
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", variable, err)
		}
		c.warnOfIgnoredToken(variable, token)
		return token, nil
	}
	variable, token := c.variable("HTTP_TOKEN")
	if token == "" {
		return c.nodeToken(), nil
	}
	return trimSecret(token, variable)
}

// warnOfIgnoredToken warns if MUSTER_HTTP_TOKEN or CONSUL_HTTP_TOKEN contains a token that the
// command does not use. used is the token in effect, and fileVariable is the environment variable
// that names its file.
func (c *Connection) warnOfIgnoredToken(fileVariable, used string) {
	variable, ignored := c.variable("HTTP_TOKEN")
	ignored = strings.TrimSpace(ignored)
	if c.flags == nil || ignored == "" || ignored == used {
		return
	}
	c.tokenWarning.Do(func() {
		fmt.Fprintf(c.flags.Output(), "Warning: %s is ignored, because %s takes precedence. Unset one of them, or pass -token.\n",
			variable, fileVariable)
	})
}

// trimSecret trims whitespace from a secret, and returns an error if the rest contains control
// characters. where describes the source of the secret for that error.
func trimSecret(text, where string) (string, error) {
	secret := strings.TrimSpace(text)
	if strings.ContainsFunc(secret, unicode.IsControl) {
		return "", fmt.Errorf("%s must contain only the secret, but has %d lines", where, strings.Count(secret, "\n")+1)
	}
	return secret, nil
}

// ReadToken reads a file that contains only a secret.
func ReadToken(path string) (string, error) {
	file, err := os.Open(path)
	_, parseErr := uuid.Parse(strings.TrimSpace(path))
	if isUUID := parseErr == nil; err != nil && isUUID {
		return "", fmt.Errorf("cannot read the token file: %w; its name looks like a secret, but must be the path of a file that contains one", errors.Unwrap(err))
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the token file: %w", err)
	}
	defer file.Close()
	content, err := ReadLimited(charset.NewReader(file), maxTokenFile)
	if err != nil {
		return "", fmt.Errorf("cannot read the token file %s: %w", path, err)
	}
	secret, err := trimSecret(string(content), "the token file "+path)
	if err == nil && secret == "" && path != os.DevNull { // the null device means no token
		err = emptyFileError(path)
	}
	return secret, err
}

// emptyFileError reports that a token file is empty. Its value is the path of the file.
type emptyFileError string

// Error returns a message with the path of the empty file.
func (e emptyFileError) Error() string { return fmt.Sprintf("the file %s is empty", string(e)) }

func (c *Connection) basicAuth() *api.HttpBasicAuth {
	auth := c.environment("HTTP_AUTH")
	if auth == "" {
		return nil
	}
	user, password, _ := strings.Cut(auth, ":")
	return &api.HttpBasicAuth{Username: user, Password: password}
}

// transport returns a transport with the configured TLS settings.
func (c *Connection) transport() (*http.Transport, error) {
	verify, err := c.environmentBool("HTTP_SSL_VERIFY", true)
	if err != nil {
		return nil, err
	}
	config, err := c.tlsConfig(verify)
	if err != nil {
		return nil, fmt.Errorf("cannot set up TLS%s: %w", c.tlsVariables(), err)
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, MaxIdleConnsPerHost: Concurrency}
	c.limitConnecting(transport, connectTimeout)
	return transport, nil
}

// dialSocket sends every connection of a transport to a Unix socket.
func dialSocket(transport *http.Transport, path string) {
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		var dialer net.Dialer
		return dialer.DialContext(ctx, "unix", path)
	}
}

// unresolvedToken is given to the client library in place of the real token, so that the library
// does not read a token from the environment. [resolvedTransport] replaces it in each request.
const unresolvedToken = "the token of the command line"

// resolvedTransport is an [http.RoundTripper] that overrides unwanted defaults of the client
// library. The library reads the CONSUL_* environment variables even if the MUSTER_* variables are
// set, and adds namespace and partition parameters to requests.
type resolvedTransport struct {
	base  http.RoundTripper
	token string
	acls  *aclSigns
	// failover sends requests to fallback agents if the configured agent is unreachable. It is nil
	// if no fallback may be used.
	failover *failover
}

// RoundTrip sends the request with the token from the flags or the environment, unless the request
// has a token of its own. It removes the namespace and partition parameters.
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
	if request.Header.Get("User-Agent") == "" {
		// Agents do not count requests with this User-Agent as consumers of a service.
		request.Header.Set("User-Agent", "muster-cli")
	}
	response, err := t.failover.roundTrip(t.base, request)
	if err != nil {
		return nil, err
	}
	if err := rejectForeign(request, response); err != nil {
		return nil, err
	}
	t.acls.record(request, response)
	if response.StatusCode >= http.StatusBadRequest {
		// A read error only truncates the message; the status is still reported.
		text, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBody))
		_ = response.Body.Close()
		response.Body = &errorText{bytes.NewReader(text)}
	}
	return response, nil
}

// errorText is the buffered body of an error response, which can still be read after Close. For
// some requests, the client library closes the body before it reads the error message.
type errorText struct{ *bytes.Reader }

// Close rewinds the body.
func (t *errorText) Close() error {
	_, err := t.Seek(0, io.SeekStart)
	return err
}

// ReadLimited reads r to its end, and fails if it exceeds limit bytes.
func ReadLimited(r io.Reader, limit int64) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(content)) > limit {
		return nil, fmt.Errorf("the size exceeds the limit of %d bytes", limit)
	}
	return content, nil
}
