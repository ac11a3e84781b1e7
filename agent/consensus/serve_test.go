package consensus

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// tcpPeer is a [Stream] whose peers all have the address of its listener.
type tcpPeer struct{ net.Listener }

func (p tcpPeer) Dial(string, time.Duration) (net.Conn, error) {
	return net.Dial("tcp", p.Addr().String())
}

// The library's transport stands for a leader that has no pipeline. This test must not run in
// parallel, because it counts all allocations.
func TestLargeEntryIsDecodedOnce(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := alone("", new(counter))
	cfg.Stream = tcpPeer{listener}
	defer stop(t, open(t, cfg))
	leader := raft.NewNetworkTransport(newStreamLayer(cfg.Stream, "x"), 1, 0, io.Discard)
	defer leader.Close()

	request := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("x"), Addr: []byte("x"), Term: 1,
		Entries: []*raft.Log{{Index: 1, Term: 1, Data: bytes.Repeat([]byte{1}, MaxCommandBytes)}},
	}
	var response raft.AppendEntriesResponse
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := leader.AppendEntries("a", "a", request, &response); err != nil || !response.Success {
		t.Fatalf("got %+v, %v", response, err)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 3*MaxCommandBytes {
		t.Errorf("an entry of %d bytes has allocated %d", MaxCommandBytes, allocated)
	}
}
