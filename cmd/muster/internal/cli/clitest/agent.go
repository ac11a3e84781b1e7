package clitest

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// Agent is a stub of the agent's HTTP API that serves responses from a table and records requests.
type Agent struct {
	Server    *httptest.Server
	Responses map[string]Response // the keys have the form "GET /v1/kv/a?stale="

	mu       sync.Mutex
	Requests []Request
}

// Response is a canned HTTP response.
type Response struct {
	Status int // zero means 200
	Header http.Header
	Body   string
}

// Request is a recorded request.
type Request struct {
	Line   string // the method and URI, such as "GET /v1/kv/a?stale="
	Body   string
	Header http.Header
}

// NewAgent starts a stub that runs until the test ends.
func NewAgent(t *testing.T, responses map[string]Response) *Agent {
	t.Helper()
	stub := &Agent{Responses: responses}
	stub.Server = httptest.NewServer(stub)
	t.Cleanup(stub.Server.Close)
	return stub
}

// ServeHTTP records the request and sends its response from the table, or status 404 if the table
// has none.
func (s *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	line := r.Method + " " + r.URL.RequestURI()
	s.mu.Lock()
	s.Requests = append(s.Requests, Request{Line: line, Body: string(body), Header: r.Header.Clone()})
	s.mu.Unlock()
	w.Header().Set("X-Consul-Index", "7")
	found, ok := s.Responses[line]
	if !ok {
		http.Error(w, "the stub has no response for "+line, http.StatusNotFound)
		return
	}
	maps.Copy(w.Header(), found.Header)
	if found.Status != 0 {
		w.WriteHeader(found.Status)
	}
	_, _ = io.WriteString(w, found.Body)
}

// Address returns the host and port of the stub.
func (s *Agent) Address() string { return strings.TrimPrefix(s.Server.URL, "http://") }

// Lines returns the method and URI of each recorded request.
func (s *Agent) Lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for _, request := range s.Requests {
		lines = append(lines, request.Line)
	}
	return lines
}

// Last returns the latest request.
func (s *Agent) Last(t *testing.T) Request {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.Requests) == 0 {
		t.Fatal("the agent received no request")
	}
	return s.Requests[len(s.Requests)-1]
}

// ConnectTo returns a copy of the command line args with an -http-addr flag for the stub. words is
// the number of words in the command's name, after which the flag is inserted.
func ConnectTo(stub *Agent, words int, args []string) []string {
	line := append([]string{}, args[:words]...)
	line = append(line, "-http-addr="+stub.Address())
	return append(line, args[words:]...)
}
