package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The messages that the page on troubleshooting explains are those of the program: each stands in
// the source, from one … to the next.
func TestTroubleshootingNamesRealMessages(t *testing.T) {
	t.Parallel()
	var source strings.Builder
	err := filepath.WalkDir(sourceTop, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	said, explained := source.String(), 0
	for line := range strings.Lines(readPage(t, filepath.Join(sourceTop, "docs", "troubleshooting.md"))) {
		cells := strings.Split(line, "|")
		if len(cells) < 5 { // a row has three
			continue
		}
		for _, message := range regexp.MustCompile("`([^`]+ [^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			if message[1] == "too many open files" || message[1] == "connection refused" {
				continue // which the system says
			}
			explained++
			for _, part := range strings.Split(message[1], "…") {
				if !strings.Contains(said, strings.TrimSpace(part)) {
					t.Errorf("nothing in the program says %q", part)
				}
			}
		}
	}
	if explained < 20 {
		t.Errorf("only %d messages were found on the page", explained)
	}
}
