package testenv

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// This file gives tests the features that only some operating systems have. Where a
// feature is missing, it skips the test with the reason. It never skips a test on Linux.

// RequireLinux skips a test on other systems, and names the feature that it needs.
func RequireLinux(t testing.TB, feature string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skipf("requires Linux for %s", feature)
	}
}

// SocketPath returns an unused path for a Unix socket. On macOS, a path under t.TempDir, which
// contains the test's name, can exceed the limit of 103 bytes.
func SocketPath(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "muster")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "socket")
}

// RequireLoopback skips a test unless the host has a loopback address. Linux has all of
// 127.0.0.0/8, but macOS has only 127.0.0.1 by default.
func RequireLoopback(t testing.TB, address string) {
	t.Helper()
	if runtime.GOOS == "linux" {
		return
	}
	socket, err := net.ListenPacket("udp", net.JoinHostPort(address, "0"))
	if err != nil {
		t.Skipf("requires the additional loopback address %s: %v", address, err)
	}
	_ = socket.Close()
}
