package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"
)

// Request is a request to the agent, for an endpoint or a key name that the client library does not
// support.
type Request struct {
	// Path must already be escaped.
	Method, Path string
	Query        url.Values
	// Header holds additional headers. They take precedence over the connection's token.
	Header http.Header
	Body   io.Reader
	// closes is set if the connection must not be kept for another request.
	closes bool
}

// Send sends a request, and returns the response, whatever its status. The caller must close the
// response's body.
func (c *Connection) Send(ctx context.Context, config *api.Config, r Request) (*http.Response, error) {
	if c.Datacenter != "" {
		r.Query.Set("dc", string(c.Datacenter))
	}
	target := baseURL(config) + r.Path
	if len(r.Query) > 0 {
		target += "?" + r.Query.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, target, r.Body)
	if err != nil {
		return nil, c.AddressError(err)
	}
	request.Close = r.closes
	request.Header.Set("X-Consul-Token", config.Token)
	if config.HttpAuth != nil {
		request.SetBasicAuth(config.HttpAuth.Username, config.HttpAuth.Password)
	}
	maps.Copy(request.Header, r.Header)
	return config.HttpClient.Do(request)
}

// StatusError returns the error for a response whose status is not 200.
func StatusError(status int, body io.Reader) api.StatusError {
	text, _ := io.ReadAll(io.LimitReader(body, maxErrorBody)) // a read error only truncates the message
	return api.StatusError{Code: status, Body: strings.TrimSpace(string(text))}
}

// CallJSON sends a request to the agent, and decodes the JSON response into result. Unless body is
// nil, it is sent as JSON. path must already be escaped.
func (c *Connection) CallJSON(config *api.Config, method, path string, parameters url.Values, body, result any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	response, err := c.Send(context.Background(), config, Request{Method: method, Path: path, Query: parameters, Body: &text})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return StatusError(response.StatusCode, response.Body)
	}
	return decodeJSON(response.Body, result)
}

// GetJSON reads a response like [Connection.Open], and decodes it into result.
func (c *Connection) GetJSON(path string, parameters url.Values, result any) error {
	body, err := c.Open(context.Background(), path, parameters)
	if err != nil {
		return err
	}
	defer body.Close()
	return decodeJSON(body, result)
}

// decodeJSON decodes a response of at most [MaxData] bytes.
func decodeJSON(body io.Reader, result any) error {
	data, err := ReadLimited(body, MaxData)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, result); err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	return nil
}
