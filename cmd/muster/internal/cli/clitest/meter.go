package clitest

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

// overlapTimeout is how long [Meter] holds a request in vain before it fails the test.
const overlapTimeout = 20 * time.Second

// Meter is a proxy in front of a real agent that records the requests of commands.
type Meter struct {
	// Address is the host and port of the proxy.
	Address string

	mu    sync.Mutex
	lines []string
	// overlaps has an entry for each prefix of [Meter.RequireOverlap]. The entry is nil until the
	// first matching request arrives, and is deleted by the second one.
	overlaps map[string]chan struct{}
}

// NewMeter starts a proxy for the agent at address, which runs until the test ends.
func NewMeter(t *testing.T, address string) *Meter {
	m := &Meter{overlaps: map[string]chan struct{}{}}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(address, "http://")})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		line := r.Method + " " + r.URL.Path
		if second := m.record(line); second != nil {
			select {
			case <-second:
			case <-time.After(overlapTimeout):
				t.Errorf("no similar request was sent at the same time as %s", line)
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	m.Address = strings.TrimPrefix(server.URL, "http://")
	return m
}

// RequireOverlap holds the next request that begins with a prefix, such as "GET /v1/kv/", until a
// second one arrives. The test fails if a command sends such requests one by one.
func (m *Meter) RequireOverlap(prefixes ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, prefix := range prefixes {
		m.overlaps[prefix] = nil
	}
}

// record returns a channel if the request must wait until that channel is closed.
func (m *Meter) record(line string) chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lines = append(m.lines, line)
	for prefix, first := range m.overlaps {
		switch {
		case !strings.HasPrefix(line, prefix):
		case first == nil:
			m.overlaps[prefix] = make(chan struct{})
			return m.overlaps[prefix]
		default:
			close(first)
			delete(m.overlaps, prefix)
		}
	}
	return nil
}

// Count returns the number of requests so far whose method and path begin with prefix.
func (m *Meter) Count(prefix string) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, line := range m.lines {
		if strings.HasPrefix(line, prefix) {
			n++
		}
	}
	return n
}
