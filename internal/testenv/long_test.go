package testenv

import (
	"flag"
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
		{"", "TestLong", "PASS"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run="+c.run, "child")
		cmd.Env = append(os.Environ(), "MUSTER_TEST_LONG="+c.variable)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- "+c.want+": TestLong") {
			t.Errorf("%+v: got %s (%v)", c, out, err)
		}
	}
}
