package democmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
)

// call sends a request to a port of the demo, and returns the response. Unlike the other commands' clients,
// it takes no address, token or proxy from the environment.
func call(ctx context.Context, method string, port int, path, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address(port)+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if err == nil && response.StatusCode != http.StatusOK {
		return "", errors.New(strings.TrimSpace(string(text)))
	}
	return string(text), err
}

// get sends a GET request for path to a port of the demo, and decodes the JSON response into
// result.
func get(ctx context.Context, port int, path string, result any) error {
	text, err := call(ctx, http.MethodGet, port, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), result)
}

// agentsRespond returns an error unless every agent knows a leader.
func agentsRespond(ctx context.Context) error {
	for _, n := range nodes {
		// Check the member list first. Asking for the leader would fail while the agent knows no
		// server, and "muster doctor" would later report that failure.
		var members []struct{ Name string }
		if err := get(ctx, n.http, "/v1/agent/members", &members); err != nil {
			return fmt.Errorf("%s does not respond: %w", n.name, err)
		}
		if len(members) < len(nodes) {
			return fmt.Errorf("%s knows %d of %d agents", n.name, len(members), len(nodes))
		}
		var leader string
		if err := get(ctx, n.http, "/v1/status/leader", &leader); err != nil {
			return fmt.Errorf("%s does not respond: %w", n.name, err)
		}
		if leader == "" {
			return fmt.Errorf("%s knows no leader", n.name)
		}
	}
	return nil
}

// allHealthy returns an error unless the checks of all agents and sample instances pass.
func allHealthy(ctx context.Context) error {
	var checks []struct{ Node, ServiceID string }
	if err := get(ctx, entry.http, "/v1/health/state/passing", &checks); err != nil {
		return err
	}
	passing := map[string]bool{}
	for _, c := range checks {
		passing[c.Node+"/"+c.ServiceID] = true
	}
	for _, n := range nodes {
		if !passing[n.name+"/"] {
			return fmt.Errorf("%s is not in the catalog", n.name)
		}
	}
	for _, i := range instances {
		if !passing[i.node+"/"+i.id] {
			return fmt.Errorf("the check of %s does not pass", i.id)
		}
	}
	return nil
}

// webResolves looks up the service web at the usual DNS port.
func webResolves(ctx context.Context) error {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address(entry.dns))
	}}
	_, _, err := resolver.LookupSRV(ctx, "", "", "web.service.consul.")
	return err
}
