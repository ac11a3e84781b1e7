package consensus

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowDial is a stream whose dials the test starts and finishes through channels.
type slowDial struct {
	net.Listener
	begins, ends chan struct{}
}

func (d slowDial) Dial(string, time.Duration) (net.Conn, error) {
	d.begins <- struct{}{}
	<-d.ends
	conn, _ := net.Pipe()
	return conn, nil
}

// A connection whose dial began before Renew is not used, because it may lack TLS.
func TestNoConnectionOutlivesARenewal(t *testing.T) {
	d := slowDial{begins: make(chan struct{}), ends: make(chan struct{})}
	layer := newStreamLayer(d, "a")
	done := make(chan error)
	go func() {
		_, err := layer.Dial("b", time.Minute)
		done <- err
	}()
	<-d.begins
	layer.closeOutgoing()
	close(d.ends)
	if err := <-done; err == nil {
		t.Error("the connection is used")
	}
	if len(layer.open) != 0 {
		t.Error("the connection stays open")
	}
}

// tcpStream treats a server's ID as its address.
type tcpStream struct{ net.Listener }

func (tcpStream) Dial(id string, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", id, timeout)
}

func TestVoteRequestSkipsAClosedConnectionInThePool(t *testing.T) {
	voter, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer voter.Close()
	go func() {
		for range 2 {
			call := <-voter.Consumer()
			call.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}
	}()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	layer := newStreamLayer(tcpStream{listener}, "a")
	candidate := raft.NewNetworkTransport(layer, pooledConnections, 0, io.Discard)
	defer candidate.Close()
	for range 2 {
		var response raft.RequestVoteResponse
		err := skipClosed(func() error {
			return candidate.RequestVote("b", voter.LocalAddr(), new(raft.RequestVoteRequest), &response)
		})
		if err != nil || !response.Granted {
			t.Fatalf("got %+v and %v, want a vote", response, err)
		}
		layer.closeOutgoing()
	}
}
