package democmd

import (
	"strings"
	"testing"
)

// An interactive zsh has no comments, so a pasted command must not end with one.
func TestGuideHasNoComments(t *testing.T) {
	var guide strings.Builder
	printGuide(&guide, "bin/muster", "/tmp/demo", []string{"MUSTER_HTTP_ADDR=elsewhere"})
	if text := guide.String(); strings.ContainsAny(text, "#%") || !strings.Contains(text, "\n  bin/muster members\n") {
		t.Errorf("the guide is:\n%s", text)
	}
}
