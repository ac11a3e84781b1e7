package dnsserver

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a net.Listener for in-memory connections.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	conn, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}
func (p pipes) Close() error   { return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// The server closes the connection of a TCP client that stalls during a query or reply, so that
// other clients can connect.
func TestStallingTCPClients(t *testing.T) {
	query, err := question("web.service.consul", "A").Pack()
	if err != nil {
		t.Fatal(err)
	}
	whole := append([]byte{0, byte(len(query))}, query...)
	for name, sent := range map[string][]byte{
		"says nothing": nil, "sends half a length": whole[:1], "sends half a query": whole[:20], "does not read the reply": whole,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			listener := make(pipes)
			server := &streamServer{server: newServer(t, vectorLookup()), listener: listener, readCtx: ctx, queryCtx: ctx,
				slots: make(chan struct{}, 1), workers: make(chan struct{}, 1), conns: map[net.Conn]time.Time{}}
			ended := make(chan struct{})
			go func() {
				server.run()
				close(ended)
			}()
			client, conn := net.Pipe()
			listener <- conn
			if _, err := client.Write(sent); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			next, other := net.Pipe()
			listener <- other // is accepted once the first connection is closed
			if took := time.Since(began); took != tcpIdleTimeout {
				t.Errorf("a client that %s keeps its connection for %v, want %v", name, took, tcpIdleTimeout)
			}
			next.Close()
			client.Close()
			cancel()
			close(listener)
			<-ended
		})
	}
}
