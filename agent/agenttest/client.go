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

// keyTimeout bounds a request of a test for a key: a cluster that has lost its leader
// has another one by then.
const keyTimeout = 20 * time.Second

// Put changes something at an agent, which must work.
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

// ReadKey reads a key through an agent; query is empty or what follows ?raw, as
// "&consistent".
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

// Buffer is a log that can be read while it is written.
type Buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write adds to the log.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// String is the log so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// Reset forgets the log so far.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.b.Reset()
}
