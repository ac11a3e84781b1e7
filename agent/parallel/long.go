package parallel

import (
	"flag"
	"os"
	"strings"
	"testing"
)

// Long skips a test unless the environment has MUSTER_TEST_LONG=1 or -run selects the test. It is for tests
// that take seconds, so that "go test ./..." stays within three minutes. MUSTER_TEST_LONG has no effect on packages
// whose directory contains the value of MUSTER_TEST_LONG_EXCEPT.
func Long(t *testing.T) {
	t.Helper()
	directory, _ := os.Getwd()
	except := os.Getenv("MUSTER_TEST_LONG_EXCEPT")
	wanted := os.Getenv("MUSTER_TEST_LONG") == "1" && (except == "" || !strings.Contains(directory, except))
	if !wanted && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("this is a long test; set MUSTER_TEST_LONG=1, or name it with -run")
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
