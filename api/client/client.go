// Package client calls the parts of Muster's HTTP API that Consul's Go client lacks: traffic
// policies, traffic shares, drains, the consumers of a service, health overviews, explanations,
// diagnoses, batches of keys, and locks with fencing tokens. Use [Client.Consul] for everything else.
// A [Balancer] spreads a program's own calls over the instances of services.
//
// A response with an error status is returned as an [api.StatusError]. The package sets no timeout
// of its own. Only a request's context and the configured HTTP client limit how long the request
// takes.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"
)

// Client sends requests to one agent. It is safe for concurrent use.
type Client struct {
	config api.Config
	http   http.Client
	consul *api.Client
	stale  bool
	// userAgent is the default value of the User-Agent header. It may be empty.
	userAgent string
	// tokenFile is the path of the file that the token was read from. It is empty if the token did
	// not come from a regular file.
	tokenFile string
}

// New returns a client. It resolves the address, datacenter, token and TLS settings as [api.NewClient] does,
// including the CONSUL_ environment variables. A nil config means [api.DefaultConfig].
func New(config *api.Config) (*Client, error) {
	if config == nil {
		config = api.DefaultConfig()
	}
	c := &Client{config: *config, tokenFile: tokenFileOf(config)}
	var err error
	c.consul, err = api.NewClient(&c.config)
	if err != nil {
		return nil, err
	}
	if isSocket(config) {
		c.config.Address = "localhost" // the socket's path is not a valid host name
	}
	c.http = *c.config.HttpClient
	if c.http.CheckRedirect == nil {
		// Do not follow redirects. A redirect could turn a write into a read, or send the request
		// to a different key.
		c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return c, nil
}

func isSocket(config *api.Config) bool {
	if config.Address == "" {
		config = api.DefaultConfig()
	}
	return strings.HasPrefix(config.Address, "unix://")
}

// Consul returns Consul's client for the same agent.
func (c *Client) Consul() *api.Client { return c.consul }

// Stale returns a copy of the client that makes stale reads. Any server can respond to such a read,
// even if there is no leader.
func (c *Client) Stale() *Client {
	stale := *c
	stale.stale = true
	return &stale
}

// request describes one API call. Its path must already be escaped.
type request struct {
	method, path string
	query        url.Values
	body         []byte
}

func (c *Client) newRequest(ctx context.Context, r request) (*http.Request, error) {
	query := url.Values{}
	maps.Copy(query, r.query)
	if c.config.Datacenter != "" {
		query.Set("dc", c.config.Datacenter)
	}
	if c.stale && r.method != http.MethodPut && r.method != http.MethodDelete {
		query.Set("stale", "")
	}
	base := c.config.Scheme + "://" + strings.TrimRight(c.config.Address+c.config.PathPrefix, "/")
	out, err := http.NewRequestWithContext(ctx, r.method, base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	out.URL.RawQuery = query.Encode()
	if c.userAgent != "" {
		out.Header.Set("User-Agent", c.userAgent)
	}
	maps.Copy(out.Header, c.consul.Headers())
	if c.config.Token != "" {
		out.Header.Set("X-Consul-Token", c.config.Token)
	}
	if auth := c.config.HttpAuth; auth != nil {
		out.SetBasicAuth(auth.Username, auth.Password)
	}
	return out, nil
}

// do sends a request and decodes the response into result.
func (c *Client) do(ctx context.Context, r request, result any) (http.Header, error) {
	out, err := c.newRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	response, err := c.http.Do(out)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		// Ignore a read error, because the status code alone is a useful error.
		text, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBytes))
		return nil, api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(text))}
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxResponseBytes {
		return nil, fmt.Errorf("the response to %s exceeds the limit of %d bytes", r.path, maxResponseBytes)
	}
	return response.Header, decode(text, result)
}

func decode(text []byte, result any) error {
	if err := json.Unmarshal(text, result); err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	return nil
}

// fetch returns the decoded response to a request.
func fetch[T any](ctx context.Context, c *Client, r request) (*T, error) {
	result := new(T)
	if _, err := c.do(ctx, r, result); err != nil {
		return nil, err
	}
	return result, nil
}

func get(path string) request { return request{method: http.MethodGet, path: path} }

// write sends a conditional write. It returns the error refused if the agent responds that the
// condition did not hold.
func (c *Client) write(ctx context.Context, r request, refused error) (http.Header, error) {
	var ok bool
	header, err := c.do(ctx, r, &ok)
	if err == nil && !ok {
		err = refused
	}
	return header, err
}

// isMissing reports whether err means that the requested object does not exist. It matches only a
// 404 without a body, because a 404 for an unknown route has a body.
func isMissing(err error) bool { return errors.Is(err, api.StatusError{Code: http.StatusNotFound}) }
