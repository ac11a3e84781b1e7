package testenv

import (
	"flag"
	"os"
	"testing"
)

// Long skips a test unless the environment has MUSTER_TEST_LONG=1 or -run selects the test.
func Long(t *testing.T) {
	t.Helper()
	if os.Getenv("MUSTER_TEST_LONG") != "1" && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("this is a long test; set MUSTER_TEST_LONG=1, or name it with -run")
	}
}

// SingleThreaded skips a test under -short, the flag that the race detector runs use. It is for
// tests that do a long computation in one goroutine, where the detector is slow and cannot find a
// race.
func SingleThreaded(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("this test is single-threaded; run it without -short")
	}
}
