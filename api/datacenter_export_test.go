package api

import (
	"strings"
	"testing"
)

// SampleRequest is a well-formed request for a route.
type SampleRequest struct{ Method, Pattern, Target, Body string }

// SampleRequests returns at least one request for every method in the route table.
func SampleRequests(t *testing.T) []SampleRequest {
	var out []SampleRequest
	h, covered := newGuarded(t).http, map[string]bool{}
	for _, line := range askedRoutes() {
		method, target, _ := strings.Cut(line.request, " ")
		path, _, _ := strings.Cut(target, "?")
		rt, _ := h.match(path)
		covered[method+rt.pattern] = true
		out = append(out, SampleRequest{method, rt.pattern, target, line.body})
	}
	for _, rt := range RouteTable() {
		if !covered[rt.Method+rt.Pattern] {
			out = append(out, SampleRequest{rt.Method, rt.Pattern, strings.ReplaceAll(rt.Pattern, "*", "x"), ""})
		}
	}
	return out
}
