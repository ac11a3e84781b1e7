package api

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRejectedBodyCanBeSentToItsEnd(t *testing.T) {
	const size = 600 << 10
	for sent, wantClosedAfter := range map[int]time.Duration{size: 0, size / 2: lingerTime} {
		synctest.Test(t, func(t *testing.T) {
			l := pipeListener{make(chan net.Conn)}
			defer close(l.conns)
			go http.Serve(l, newMocks().handler(t))
			client, server := net.Pipe()
			l.conns <- server
			began, written := time.Now(), make(chan error, 1)
			go func() {
				_, err := fmt.Fprintf(client, "PUT /v1/kv/a HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", size, make([]byte, sent))
				written <- err
			}()
			if response, err := io.ReadAll(client); err != nil || !strings.HasPrefix(string(response), "HTTP/1.1 413 ") {
				t.Errorf("got %q, %v, want status 413", response, err)
			}
			if err := <-written; err != nil {
				t.Errorf("sending %d bytes: %v", sent, err)
			}
			if took := time.Since(began); took != wantClosedAfter {
				t.Errorf("with %d bytes sent, the connection closed after %v, want %v", sent, took, wantClosedAfter)
			}
		})
	}
}
