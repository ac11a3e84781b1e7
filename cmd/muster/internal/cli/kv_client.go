package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/hashicorp/consul/api"
)

// KVClient is a client for the KV store that sends key names to the agent unchanged. Consul's
// client library strips or rejects a leading slash, and could therefore delete the wrong key.
type KVClient struct {
	connection *Connection
	config     *api.Config
	// Fence is the fencing token in the last response, or "" if the key is not locked.
	Fence string
	// Index is the index of the last response. HistoryFrom is the index at which the server's history
	// begins, if the last response was the history of a key. Each is zero if the response lacks it.
	Index, HistoryFrom uint64
}

// KV returns a client for the agent's KV store.
func (c *Connection) KV() (*KVClient, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	return &KVClient{connection: c, config: config}, nil
}

// Get returns one key, or nil if there is none.
func (s *KVClient) Get(key string) (*api.KVPair, error) {
	var pairs []*api.KVPair
	if err := s.Do(http.MethodGet, key, url.Values{}, nil, &pairs); err != nil || len(pairs) == 0 {
		return nil, err
	}
	return pairs[0], nil
}

// List returns every key that begins with a prefix.
func (s *KVClient) List(prefix string) (pairs []*api.KVPair, err error) {
	err = s.Do(http.MethodGet, prefix, url.Values{"recurse": {""}}, nil, &pairs)
	return pairs, err
}

// Keys lists the keys under a prefix, each truncated after the next separator.
func (s *KVClient) Keys(prefix, separator string) (names []string, err error) {
	parameters := url.Values{"keys": {""}}
	if separator != "" {
		parameters.Set("separator", separator)
	}
	err = s.Do(http.MethodGet, prefix, parameters, nil, &names)
	return names, err
}

// Put writes a key and reports whether the conditions in parameters were met.
func (s *KVClient) Put(pair *api.KVPair, parameters url.Values) (written bool, err error) {
	if pair.Flags != 0 {
		parameters.Set("flags", strconv.FormatUint(pair.Flags, 10))
	}
	err = s.Do(http.MethodPut, pair.Key, parameters, pair.Value, &written)
	return written, err
}

// Delete deletes a key or prefix and reports whether the conditions in parameters were met.
func (s *KVClient) Delete(key string, parameters url.Values) (removed bool, err error) {
	err = s.Do(http.MethodDelete, key, parameters, nil, &removed)
	return removed, err
}

// Do sends a request for key, and decodes the JSON response into result. If a GET finds no key, Do
// returns nil and leaves result unchanged.
func (s *KVClient) Do(method, key string, parameters url.Values, body []byte, result any) error {
	if method == http.MethodGet && bool(s.connection.Stale) {
		parameters.Set("stale", "")
	}
	request := Request{Method: method, Path: "/v1/kv/" + EscapePath(key), Query: parameters, Body: bytes.NewReader(body)}
	if method == http.MethodPut {
		request.Header = http.Header{"Content-Type": {"application/octet-stream"}}
	}
	response, err := s.connection.Send(context.Background(), s.config, request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	s.Fence = response.Header.Get("X-Muster-Fence")
	s.Index, _ = strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64)
	s.HistoryFrom, _ = strconv.ParseUint(response.Header.Get("X-Muster-History-From"), 10, 64)
	if response.StatusCode == http.StatusOK {
		if err := json.NewDecoder(response.Body).Decode(result); err != nil {
			return fmt.Errorf("cannot decode the response: %w", err)
		}
		// Drain the body so that the connection can be reused.
		_, _ = io.Copy(io.Discard, response.Body)
		return nil
	}
	failure := StatusError(response.StatusCode, response.Body)
	if method == http.MethodGet && failure.Code == http.StatusNotFound && failure.Body == "" {
		return nil
	}
	return failure
}

// EscapePath escapes a key for use in a URL path.
func EscapePath(key string) string { return (&url.URL{Path: key}).EscapedPath() }

// ReadPrefix converts a command-line argument into the prefix for a recursive read. The argument
// "/" means all keys, even if some keys begin with a slash. Any other argument is returned
// unchanged, and the agent decides how to treat its leading slash.
func ReadPrefix(argument string) string {
	if argument == "/" {
		return ""
	}
	return argument
}
