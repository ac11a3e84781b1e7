package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestLong checks when [Long] skips a test. It runs itself in a child process, and calls Long
// there.
func TestLong(t *testing.T) {
	if flag.Arg(0) == "child" {
		Long(t)
		return
	}
	for _, c := range []struct{ variable, run, want string }{
		{"", "", "SKIP"},
		{"0", "", "SKIP"},
		{"1", "", "PASS"},
		{"1/1", "", "PASS"},
		{"1/0", "", "SKIP"},
		{"", "TestLong", "PASS"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run="+c.run, "child")
		cmd.Env = append(os.Environ(), "MUSTER_TEST_LONG="+c.variable)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- "+c.want+": TestLong") {
			t.Errorf("%+v: got %s (%v)", c, out, err)
		}
	}
}

func TestEachLongTestIsInOneShare(t *testing.T) {
	const tests, shares = 100, 5
	runs := map[string]int{}
	for share := 1; share <= shares; share++ {
		before := len(runs)
		for i := range tests {
			if name := fmt.Sprint("Test", i); inShare(fmt.Sprintf("%d/%d", share, shares), name) {
				runs[name]++
			}
		}
		if added := len(runs) - before; added < tests/shares/2 {
			t.Errorf("share %d has only %d of %d tests", share, added, tests)
		}
	}
	for i := range tests {
		if name := fmt.Sprint("Test", i); runs[name] != 1 {
			t.Errorf("%s is in %d shares", name, runs[name])
		}
	}
}
