package testenv

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"testing"
)

// Long skips a test unless -run or the variable MUSTER_TEST_LONG selects the test. The value 1
// selects all long tests. A value such as 2/5 selects the second of five shares, so that five runs
// with the values 1/5 to 5/5 cover every long test once.
func Long(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" && !inShare(os.Getenv("MUSTER_TEST_LONG"), t.Name()) {
		t.Skip("this is a long test; set MUSTER_TEST_LONG=1, or name it with -run")
	}
}

// inShare reports whether a value of MUSTER_TEST_LONG selects a test.
func inShare(value, test string) bool {
	var share, shares uint32
	if _, err := fmt.Sscanf(value, "%d/%d", &share, &shares); err != nil {
		return value == "1"
	}
	return shares > 0 && crc32.ChecksumIEEE([]byte(test))%shares+1 == share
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
