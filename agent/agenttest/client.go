package agenttest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// keyTimeout bounds a test's KV request or DNS query. It is long enough for a cluster that has lost
// its leader to elect a new one.
const keyTimeout = 20 * time.Second

// Put sends a PUT request to the agent, and fails the test unless the status is 200.
func (a *Agent) Put(t testing.TB, path, body string) {
	t.Helper()
	status, text, err := a.Do(t.Context(), http.MethodPut, path, strings.NewReader(body))
	if err != nil || status != http.StatusOK {
		t.Fatalf("PUT %s at %s: %d %s %v", path, a.Name, status, text, err)
	}
}

// WriteKey writes a key through an agent.
func (a *Agent) WriteKey(ctx context.Context, key, value string) error {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	status, body, err := a.Do(ctx, http.MethodPut, "/v1/kv/"+key, strings.NewReader(value))
	if err == nil && (status != http.StatusOK || strings.TrimSpace(body) != "true") {
		err = fmt.Errorf("PUT %s at %s: %d %s", key, a.Name, status, body)
	}
	return err
}

// ReadKey reads the value of a key through the agent. query is empty, or holds further URL
// parameters to append to "?raw", such as "&consistent".
func (a *Agent) ReadKey(ctx context.Context, key, query string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	status, body, err := a.Do(ctx, http.MethodGet, "/v1/kv/"+key+"?raw"+query, nil)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("GET %s at %s: %d %s", key, a.Name, status, body)
	}
	return body, err
}

// Exchange sends a DNS query to the agent over "udp" or "tcp", and returns the reply.
func (a *Agent) Exchange(network string, query *dns.Msg) (*dns.Msg, error) {
	conn, err := a.Dial(context.Background(), network, a.DNS)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := dns.Client{Timeout: keyTimeout}
	reply, _, err := client.ExchangeWithConn(query, &dns.Conn{Conn: conn})
	return reply, err
}

// Buffer collects log output in memory. It is safe for concurrent use.
type Buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write appends p to the buffer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// String returns the contents of the buffer.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// Reset empties the buffer.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.b.Reset()
}
