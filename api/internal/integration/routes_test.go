// Package integration_test tests the HTTP API of whole agents, and generates its reference.
package integration_test

import (
	"encoding/json"
	"strings"
	"testing"
)

// routeInfo describes one method of a route.
type routeInfo struct {
	Method, Pattern string
	// ACL is empty if the permission is checked by the handler or the server.
	ACL                 string
	Cached, Unsupported bool
	Samples             []struct{ Target, Body string }
}

// routeTable returns the list of routes that a test of package api keeps current.
func routeTable(t *testing.T) []routeInfo {
	var routes []routeInfo
	for line := range strings.Lines(readFile(t, "../../testdata/routes.jsonl")) {
		var r routeInfo
		if err := json.Unmarshal([]byte(line), &r); err != nil || len(r.Samples) == 0 {
			t.Fatalf("%s is not a route with samples: %v", line, err)
		}
		routes = append(routes, r)
	}
	return routes
}

type sampleRequest struct{ Method, Pattern, Target, Body string }

// sampleRequests returns at least one well-formed request for every method of every route.
func sampleRequests(t *testing.T) []sampleRequest {
	var out []sampleRequest
	for _, r := range routeTable(t) {
		for _, s := range r.Samples {
			out = append(out, sampleRequest{r.Method, r.Pattern, s.Target, s.Body})
		}
	}
	return out
}
