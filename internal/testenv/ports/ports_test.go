package ports

import (
	"net"
	"slices"
	"strconv"
	"testing"
)

// TestReserve reserves many ports while some are in use, and checks that those are skipped.
func TestReserve(t *testing.T) {
	before := Reserve(t, 1)[0]
	// Occupy the port after the next one for UDP only, as the socket of a DNS query would.
	taken, err := net.ListenPacket("udp", "127.0.0.1:"+strconv.Itoa(before+2))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	seen := map[int]bool{before: true}
	for range 100 {
		for _, port := range Reserve(t, 5) {
			if port == before+2 {
				t.Errorf("port %d is taken", port)
			}
			if seen[port] || port <= block.first || port >= block.first+blockSize {
				t.Errorf("port %d was given before, or is none of the block of %d", port, block.first)
			}
			seen[port] = true
		}
	}
	for range blockSize { // wraps around to the start of the block
		Reserve(t, 5)
	}
}

// A reserved port is not handed out again even while it is unbound, because its test may restart an
// agent on it.
func TestReservedPortsAreSkipped(t *testing.T) {
	kept := Reserve(t, 1)[0]
	for range 4 {
		t.Run("other test", func(t *testing.T) {
			if slices.Contains(Reserve(t, blockSize/3), kept) {
				t.Errorf("port %d was returned again", kept)
			}
		})
	}
}
