package httpconns

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
)

func TestLargeHeadersAreCharged(t *testing.T) {
	const memory = 11 // the connection, and ten charges
	for _, c := range []struct {
		request      string
		header, body int
		charged      int64 // the memory that is still charged afterwards
		served       bool
	}{
		{"GET /", freeHeaderBytes / 2, 0, 1, true},
		{"GET /", freeHeaderBytes + 9*headerBytesPerCharge, 0, 1, true},
		{"GET /?index=1", freeHeaderBytes + 9*headerBytesPerCharge, 0, memory, false},
		{"GET /", freeHeaderBytes + 11*headerBytesPerCharge, 0, 0, false},
		{"PUT /", 0, 200_000, 1, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{t: t, conns: make(chan net.Conn)}
			pool := New(Config{Files: listen.NewFileBudget(0), Memory: charging(func(netip.Addr) (func(), error) {
				if r.charged.Load() == memory {
					return nil, errors.New("no memory")
				}
				r.charged.Add(1)
				return func() { r.charged.Add(-1) }, nil
			})})
			server := &http.Server{Handler: r}
			pool.Manage(server, classify, nil)
			go server.Serve(pool.Listen(r))
			client, socket := net.Pipe()
			r.conns <- proxied{socket}
			for range 2 { // the charges end with each request
				go fmt.Fprintf(client, "%s HTTP/1.1\r\nHost: agent\r\nLarge: %s\r\nContent-Length: %d\r\n\r\n%s",
					c.request, strings.Repeat("a", c.header), c.body, strings.Repeat("a", c.body))
				_ = client.SetReadDeadline(time.Now().Add(time.Second))
				response, err := http.ReadResponse(bufio.NewReader(client), nil)
				time.Sleep(time.Second)
				synctest.Wait()
				if served := err == nil && response.StatusCode == http.StatusOK; served != c.served || r.charged.Load() != c.charged {
					t.Errorf("%+v: served: %t, with %d charges", c, served, r.charged.Load())
				}
				if !c.served {
					break
				}
			}
			client.Close()
			if server.Close(); r.charged.Load() != 0 {
				t.Errorf("%+v: %d charges remain", c, r.charged.Load())
			}
			time.Sleep(halfCloseGrace)
		})
	}
}
