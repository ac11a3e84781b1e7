package httpconns

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
)

// TestWriteThatWasAbandonedInTheBacklog sends requests to a socket that no process serves yet, as
// during a restart. A write must not be executed if its client gave up meanwhile.
func TestWriteThatWasAbandonedInTheBacklog(t *testing.T) {
	type socket interface {
		net.Conn
		CloseWrite() error
	}
	// The kernel records when a client sends its request and when it closes, so the clients must
	// really pause. Longer pauses would give the same results.
	givesUp := func(c socket) { time.Sleep(2 * halfCloseWindow); c.Close() }
	for name, c := range map[string]struct {
		network, method string
		client          func(socket)
		executed        bool
	}{
		"gives up":                {"tcp", "PUT", givesUp, false},
		"gives up a deletion":     {"tcp", "DELETE", givesUp, false},
		"resets":                  {"tcp", "PUT", func(c socket) { c.(*net.TCPConn).SetLinger(0); givesUp(c) }, false},
		"half-closed long ago":    {"tcp", "PUT", func(c socket) { c.CloseWrite(); time.Sleep(halfCloseGrace + halfCloseWindow) }, false},
		"waits":                   {"tcp", "PUT", func(socket) { time.Sleep(halfCloseGrace + halfCloseWindow) }, true},
		"gives up a read":         {"tcp", "GET", givesUp, true},
		"closes a Unix socket":    {"unix", "PUT", func(c socket) { c.Close() }, true},
		"half-closes that socket": {"unix", "PUT", func(c socket) { c.CloseWrite() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address := "127.0.0.1:0"
			if c.network == "unix" {
				address = "@" + filepath.Base(filepath.Dir(t.TempDir()))
			}
			l, err := net.Listen(c.network, address)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			client, err := net.Dial(c.network, l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			_, _ = io.WriteString(client, c.method+" /v1/kv/key HTTP/1.0\r\nContent-Length: 3\r\n\r\nold")
			c.client(client.(socket))

			var executed atomic.Bool
			server, pool := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { executed.Store(true) })}, New(Config{Files: listen.NewFileBudget(0), Memory: free})
			pool.Manage(server, classify, nil)
			closed, hook := make(chan struct{}), server.ConnState
			server.ConnState = func(conn net.Conn, state http.ConnState) {
				if hook(conn, state); state == http.StateClosed {
					close(closed)
				}
			}
			go server.Serve(pool.Listen(l))
			defer server.Close()
			if <-closed; executed.Load() != c.executed {
				t.Errorf("executed: %t, want %t", executed.Load(), c.executed)
			}
		})
	}
}

// A pipelined write that only waited for the preceding request does not count as abandoned.
func TestPipelinedWriteIsNotAbandoned(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/first" {
			_ = client.(*net.TCPConn).CloseWrite()
			time.Sleep(halfCloseGrace + halfCloseWindow) // sets the kernel's timestamps
		}
	})}
	pool := New(Config{Files: listen.NewFileBudget(0), Memory: free})
	pool.Manage(server, classify, nil)
	_, _ = io.WriteString(client, "PUT /first HTTP/1.1\r\nHost: a\r\n\r\nPUT /second HTTP/1.1\r\nHost: a\r\n\r\n")
	go server.Serve(pool.Listen(l))
	defer server.Close()
	if responses, err := io.ReadAll(client); strings.Count(string(responses), "200 OK") != 2 {
		t.Errorf("got %q, %v", responses, err)
	}
}
