package dnsserver

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

func TestHeaviestTCPClientGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := make(pipes)
		defer close(listener)
		server := &streamServer{server: newServer(t, vectorLookup()), listener: listener, readCtx: t.Context(), queryCtx: t.Context(),
			slots: make(chan struct{}, 6), conns: map[net.Conn]time.Time{}}
		go server.run()
		began, closed := time.Now(), make(chan byte, 7)
		for _, host := range []byte{1, 2, 2, 2, 2, 2, 3} {
			client, conn := net.Pipe()
			defer client.Close()
			listener <- connFrom{conn, host}
			go func() {
				io.Copy(io.Discard, client)
				closed <- host
			}()
		}
		if synctest.Wait(); time.Since(began) != tcpFullTimeout || len(closed) != 3 {
			t.Fatalf("the last client waited %v, and %d connections were closed", time.Since(began), len(closed))
		}
		for range 3 {
			if host := <-closed; host != 2 {
				t.Errorf("host %d lost its only connection", host)
			}
		}
	})
}
