// Package ports reserves loopback ports for tests.
package ports

import (
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

const (
	// Ports from low to high are below the kernel's ephemeral range, so a stopped agent finds its
	// ports free when it restarts.
	low, high = 12000, 32000
	// blockSize is the number of ports that one test process owns.
	blockSize = 1000
)

// block is the range of ports that this test process owns. The process keeps a listener open on the
// first port, which tells other processes that the range is taken.
var block struct {
	mu       sync.Mutex
	lock     net.Listener
	first    int
	next     int
	reserved [blockSize]int // for each port, how many running tests hold it
}

// Reserve returns count distinct ports that are free on 127.0.0.1 for both TCP and UDP. No other
// process that calls Reserve gets the same ports. This process does not hand them out again before
// t ends, unless it runs out of other ports.
func Reserve(t testing.TB, count int) []int {
	t.Helper()
	block.mu.Lock()
	defer block.mu.Unlock()
	for first := low; first < high && block.lock == nil; first += blockSize {
		if lock, err := net.Listen("tcp", loopback(first)); err == nil {
			block.lock, block.first = lock, first
		}
	}
	if block.lock == nil {
		t.Fatalf("other processes have all ports from %d to %d", low, high-1)
	}
	var ports []int
	for try := 0; try < 2*blockSize && len(ports) < count; try++ {
		block.next = block.next%(blockSize-1) + 1
		port := block.first + block.next
		if (block.reserved[block.next] == 0 || try >= blockSize) && !slices.Contains(ports, port) && Free(port) {
			ports = append(ports, port)
		}
	}
	if len(ports) < count {
		t.Fatalf("of the ports from %d to %d, only %d are free, want %d", block.first+1, block.first+blockSize-1, len(ports), count)
	}
	for _, port := range ports {
		block.reserved[port-block.first]++
		t.Cleanup(func() {
			block.mu.Lock()
			defer block.mu.Unlock()
			block.reserved[port-block.first]--
		})
	}
	return ports
}

// Free reports whether a port is unused.
func Free(port int) bool {
	if runtime.GOOS == "linux" { // elsewhere, package net takes this lock itself
		syscall.ForkLock.RLock() // keeps the probing sockets out of child processes
		defer syscall.ForkLock.RUnlock()
	}
	stream, err := net.Listen("tcp", loopback(port))
	if err != nil {
		return false
	}
	packets, err := net.ListenPacket("udp", loopback(port))
	if err == nil {
		err = packets.Close()
	}
	return stream.Close() == nil && err == nil
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
