package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestDiff(t *testing.T) {
	for _, c := range []struct{ name, older, newer, want string }{
		{"no final newlines", "red", "blue", "@@ -1,1 +1,1 @@\n-red\n+blue\n"},
		{"a new final newline", "1", "1\n", "@@ -1,1 +1,1 @@\n-1\n\\ No newline at end of file\n+1\n"},
		{"from nothing", "", "a", "@@ -0,0 +1,1 @@\n+a\n"},
		{"both empty", "", "", ""},
		{"control characters", "a\r\n", "\x1b[2J\n", "@@ -1,1 +1,1 @@\n-a\\r\n+\\x1b[2J\n"},
		{"binary", "a", "\xff\xfe", "Binary value changed from 1 to 2 bytes.\n"},
	} {
		if got, want := Diff("x\n", []byte(c.older), "y", []byte(c.newer)), "--- x\\n\n+++ y\n"+c.want; got != want {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}

func TestDiffMarksOnlyTheChangedLinesOfLongTexts(t *testing.T) {
	var older, newer []byte
	for i := range 50_000 {
		older = fmt.Appendf(older, "setting_%d: 1\n", i)
		newer = fmt.Appendf(newer, "setting_%d: %d\n", i, min(i%10, 1))
	}
	if got := strings.Count(Diff("x", older, "y", newer), "\n-setting"); got != 5000 {
		t.Errorf("%d lines are marked as removed, want 5000", got)
	}
}
