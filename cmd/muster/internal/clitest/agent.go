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

// Agent answers requests from a table and keeps what was asked.
type Agent struct {
	Server    *httptest.Server
	Responses map[string]Response // by method and path with parameters

	mu       sync.Mutex
	Requests []Request
}

type Response struct {
	Status int // zero means 200
	Header http.Header
	Body   string
}

// Request is one request that an agent got.
type Request struct {
	Line   string // method and path with parameters
	Body   string
	Header http.Header
}

func NewAgent(t *testing.T, answers map[string]Response) *Agent {
	t.Helper()
	stub := &Agent{Responses: answers}
	stub.Server = httptest.NewServer(stub)
	t.Cleanup(stub.Server.Close)
	return stub
}

// ServeHTTP answers one request; what is not in the table is an unknown path.
func (s *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	line := r.Method + " " + r.URL.RequestURI()
	s.mu.Lock()
	s.Requests = append(s.Requests, Request{Line: line, Body: string(body), Header: r.Header.Clone()})
	s.mu.Unlock()
	found, ok := s.Responses[line]
	if !ok {
		http.Error(w, "the stub has no answer for "+line, http.StatusNotFound)
		return
	}
	w.Header().Set("X-Consul-Index", "7")
	maps.Copy(w.Header(), found.Header)
	if found.Status != 0 {
		w.WriteHeader(found.Status)
	}
	_, _ = io.WriteString(w, found.Body)
}

func (s *Agent) Address() string { return strings.TrimPrefix(s.Server.URL, "http://") }

// Lines are the requests so far, without their bodies.
func (s *Agent) Lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for _, ask := range s.Requests {
		lines = append(lines, ask.Line)
	}
	return lines
}

// Last is the latest request.
func (s *Agent) Last(t *testing.T) Request {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.Requests) == 0 {
		t.Fatal("nothing was asked")
	}
	return s.Requests[len(s.Requests)-1]
}

// ConnectTo puts the address of a stub after the words of a command, where
// flags stand.
func ConnectTo(stub *Agent, words int, args []string) []string {
	line := append([]string{}, args[:words]...)
	line = append(line, "-http-addr="+stub.Address())
	return append(line, args[words:]...)
}
