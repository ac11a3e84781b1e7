package parallel

import (
	"flag"
	"testing"
)

// Long skips a test unless -run selects it. It is for tests that take seconds, so that "go test ./..." stays
// within two minutes. "go test -run . ./..." runs them all.
func Long(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skip("this is a long test; select it with -run")
	}
}

// SingleThreaded skips a test under -short, with which the race detector runs. It is for tests that compute
// for long in one goroutine, where the detector is slow and has nothing to find.
func SingleThreaded(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("this test is single-threaded; run it without -short")
	}
}
