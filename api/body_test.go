package api

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// pipeListener accepts the server ends of in-memory pipes, so that a test can run in virtual time.
type pipeListener struct{ conns chan net.Conn }

func (l pipeListener) Accept() (net.Conn, error) {
	c, ok := <-l.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (l pipeListener) Close() error   { return nil }
func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

// A client that stalls in the middle of a request body gets a timeout error. A client that is slow
// but finishes in time is not cut off afterwards.
func TestSlowBodies(t *testing.T) {
	for _, c := range []struct{ request, kind string }{
		{"PUT /v1/kv/a", "value"},
		{"PUT /v1/catalog/register", "JSON"},
		{"PUT /v1/txn", "transaction"},
		{"DELETE /v1/kv/a", "ignored"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMocks()
				m.keys.apply = func(mvcc.WriteOptions, any) (bool, error) { return true, nil }
				l := pipeListener{make(chan net.Conn)}
				server := &http.Server{Handler: m.handler(t)}
				go func() { _ = server.Serve(l) }()
				here, there := net.Pipe()
				l.conns <- there
				began := time.Now()
				if _, err := fmt.Fprintf(here, "%s HTTP/1.1\r\nHost: h\r\nContent-Length: 100\r\n\r\n{\"a\"", c.request); err != nil {
					t.Fatal(err)
				}
				answer, err := io.ReadAll(here)
				if err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took < bodyTime || took > bodyTime+time.Second {
					t.Errorf("answered after %s", took)
				}
				if text := string(answer); !strings.HasPrefix(text, "HTTP/1.1 408 ") || !strings.Contains(text, "was not received within 1m0s") {
					t.Errorf("answer %q", text)
				}
				close(l.conns)
				_ = server.Close()
			})
		})
	}
}

// leaderlessStore blocks each write until the write's context is done.
type leaderlessStore struct {
	*mocks
	waiting chan context.Context
}

func (s leaderlessStore) Apply(ctx context.Context, _ mvcc.WriteOptions, _ any) (health.Result, error) {
	s.waiting <- ctx
	<-ctx.Done()
	return health.Result{}, ctx.Err()
}

// dial serves h on one connection, and returns the client's end.
func dial(t *testing.T, h http.Handler) net.Conn {
	l := pipeListener{make(chan net.Conn)}
	defer close(l.conns)
	go http.Serve(l, h)
	client, server := net.Pipe()
	l.conns <- server
	t.Cleanup(func() { client.Close() })
	return client
}

func TestWriteEndsWithItsClient(t *testing.T) {
	for _, request := range []string{"PUT /v1/kv/a", "DELETE /v1/kv/a", "PUT /v1/session/destroy/" + someID, "DELETE /v1/query/" + someID} {
		for _, body := range []string{
			"\r\n", "Content-Length: 2\r\n\r\n{}", "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
			"Content-Length: 400000\r\n\r\n" + strings.Repeat(" ", 400000),
		} {
			synctest.Test(t, func(t *testing.T) {
				m := newMocks()
				h, store := m.handler(t), leaderlessStore{m, make(chan context.Context)}
				h.Store = store
				client := dial(t, h)
				go fmt.Fprintf(client, "%s HTTP/1.1\r\nHost: h\r\n%s", request, body)
				write := <-store.waiting
				if time.Sleep(bodyTime / 2); write.Err() != nil {
					t.Errorf("%s with %.30q ended while its client was waiting", request, body)
				}
				client.Close()
				if synctest.Wait(); write.Err() == nil {
					t.Errorf("%s with %.30q outlives its client", request, body)
				}
			})
		}
	}
}

func TestIgnoredBodyLeavesNoDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMocks()
		h, store := m.handler(t), leaderlessStore{m, make(chan context.Context)}
		h.Store = store
		go fmt.Fprint(dial(t, h), "DELETE /v1/kv/a HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}")
		request := <-store.waiting
		if time.Sleep(2 * bodyTime); request.Err() != nil {
			t.Error("the deadline of the body ended the request")
		}
	})
}

// Every route that declares a body must read it to the end. Otherwise the handler would not notice
// that its client has disconnected.
func TestEveryBodyIsReadToItsEnd(t *testing.T) {
	for _, n := range askedRoutes() {
		method, target, _ := strings.Cut(n.request, " ")
		if reads(method) || strings.HasPrefix(target, "/v1/snapshot") { // whose mock reads nothing
			continue
		}
		body := strings.NewReader(n.body + " ")
		r, w := httptest.NewRequest(method, target, body), httptest.NewRecorder()
		r.ContentLength = -1
		r.Header.Set("X-Consul-Token", root)
		newGuarded(t).http.ServeHTTP(w, r)
		if w.Code == http.StatusOK && body.Len() > 0 || strings.Contains(w.Body.String(), "declares no request body") {
			t.Errorf("%s: got %d %s, with %d bytes unread", n.request, w.Code, w.Body, body.Len())
		}
	}
}
