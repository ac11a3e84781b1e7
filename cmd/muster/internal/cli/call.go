package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"
)

// CallJSON sends a request to the agent, and decodes the JSON response into result. Unless body is
// nil, it is sent as JSON. path must already be escaped.
func (c *Connection) CallJSON(config *api.Config, method, path string, parameters url.Values, body, result any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	request, err := c.NewRequest(context.Background(), config, method, path, parameters, &text)
	if err != nil {
		return err
	}
	response, err := config.HttpClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		message, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBody)) // if the read fails, the status alone is reported
		return api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(message))}
	}
	data, err := ReadLimited(response.Body, MaxData)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, result); err != nil {
		return fmt.Errorf("cannot decode the response: %w", err)
	}
	return nil
}
