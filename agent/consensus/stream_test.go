package consensus

import (
	"net"
	"testing"
	"time"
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
