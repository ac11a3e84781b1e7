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
	"strings"

	"github.com/hashicorp/consul/api"
)

// KVClient reads and writes the keys of an agent by exactly the names that it is
// given. The client library takes a slash off their beginning, so that it would
// delete another key, or refuses to write them.
type KVClient struct {
	connection *Connection
	config     *api.Config
	// Fence is that of the key in the last answer, empty if nobody holds it.
	Fence string
}

// KV opens the store of the agent that flags and environment name.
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

// Keys returns the names that begin with a prefix, each up to the separator that
// follows that, if there is one.
func (s *KVClient) Keys(prefix, separator string) (names []string, err error) {
	parameters := url.Values{"keys": {""}}
	if separator != "" {
		parameters.Set("separator", separator)
	}
	err = s.Do(http.MethodGet, prefix, parameters, nil, &names)
	return names, err
}

// Put writes the value and the flags of a key, and reports whether the conditions
// among the parameters held.
func (s *KVClient) Put(pair *api.KVPair, parameters url.Values) (written bool, err error) {
	if pair.Flags != 0 {
		parameters.Set("flags", strconv.FormatUint(pair.Flags, 10))
	}
	err = s.Do(http.MethodPut, pair.Key, parameters, pair.Value, &written)
	return written, err
}

// Delete deletes a key, or what else the parameters say, and reports whether their
// conditions held.
func (s *KVClient) Delete(key string, parameters url.Values) (removed bool, err error) {
	err = s.Do(http.MethodDelete, key, parameters, nil, &removed)
	return removed, err
}

// Do sends one request about a key and decodes the answer. That there is no such
// key is no error: answer stays as it is.
func (s *KVClient) Do(method, key string, parameters url.Values, body []byte, answer any) error {
	if method == http.MethodGet && bool(s.connection.Stale) {
		parameters.Set("stale", "")
	}
	request, err := s.connection.NewRequest(context.Background(), s.config, method, "/v1/kv/"+EscapePath(key), parameters, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if method == http.MethodPut {
		request.Header.Set("Content-Type", "application/octet-stream")
	}
	response, err := s.config.HttpClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	s.Fence = response.Header.Get("X-Muster-Fence")
	if response.StatusCode == http.StatusOK {
		if err := json.NewDecoder(response.Body).Decode(answer); err != nil {
			return fmt.Errorf("the answer cannot be read: %w", err)
		}
		// Only a connection that was read to the end of the answer takes the next request.
		_, _ = io.Copy(io.Discard, response.Body)
		return nil
	}
	text, err := ReadLimited(response.Body, maxErrorBody)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound && method == http.MethodGet && len(text) == 0:
		return nil
	}
	return api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(text))}
}

// EscapePath escapes what would not stand for itself in the path of a URL.
func EscapePath(key string) string { return (&url.URL{Path: key}).EscapedPath() }

// ReadPrefix returns the prefix to send for a read of a key tree. On the command line "/" means
// all keys, even if some keys begin with a slash. The agent resolves other leading slashes.
func ReadPrefix(argument string) string {
	if argument == "/" {
		return ""
	}
	return argument
}
