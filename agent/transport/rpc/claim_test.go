package rpc

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
)

func TestEmptyServerServesOneCluster(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var own atomic.Pointer[[16]byte]
	own.Store(&none)
	m := newMux(MuxConfig{Listener: listener, ID: "a", Cluster: changingCluster(func() [16]byte { return *own.Load() })})
	go func() { _ = m.Run(t.Context()) }()
	defer m.Close()
	connect := func(id [16]byte) (dialed, accepted net.Conn) {
		t.Helper()
		dialed, err := dialer(m, id).Dial(t.Context(), ProtocolRaft, "a", 0)
		if err == nil {
			accepted, err = m.Raft().Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = errors.Join(dialed.Close(), accepted.Close()) })
		return dialed, accepted
	}
	passes := func(dialed, accepted net.Conn) bool {
		_, _ = dialed.Write([]byte{1})
		n, _ := accepted.Read(make([]byte, 1))
		return n == 1
	}

	_, first := connect(blue)
	if _, err := dialer(m, green).Dial(t.Context(), ProtocolRaft, "a", 0); !errors.Is(err, &HandshakeError{Status: StatusWrongCluster}) {
		t.Fatalf("a second cluster: %v", err)
	}
	_ = first.Close()
	dialed, accepted := connect(green)
	if !passes(dialed, accepted) {
		t.Error("the server stays reserved for a cluster that has gone")
	}
	if own.Store(&blue); passes(dialed, accepted) {
		t.Error("a connection outlasts the choice of another cluster")
	}
}
