//go:build !unix

package testenv

import (
	"testing"
	"time"
)

// Mkfifo skips the test.
func Mkfifo(t testing.TB, _ string) {
	t.Helper()
	t.Skip("requires Unix for named pipes")
}

// CPUTime skips the test.
func CPUTime(t testing.TB) time.Duration {
	t.Helper()
	t.Skip("requires Unix for getrusage")
	return 0
}
