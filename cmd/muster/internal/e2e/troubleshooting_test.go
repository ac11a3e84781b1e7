package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// Every message quoted in the manual's error tables occurs in the source, apart from the
// variable parts marked with an ellipsis.
func TestTroubleshootingNamesRealMessages(t *testing.T) {
	testenv.Long(t)
	testenv.SingleThreaded(t)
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
	var pages string
	for _, name := range []string{"troubleshooting.md", "diagnostics.md", "encryption.md", "upgrading.md"} {
		pages += readPage(t, pagePath(t, name))
	}
	// Commands, and messages from the operating system or the standard library.
	exempt := regexp.MustCompile(`^(muster |too many open files|connection refused|certificate is valid for)`)
	said, explained := source.String(), 0
	for line := range strings.Lines(pages) {
		cells := strings.Split(line, "|")
		if len(cells) < 4 { // not a table row
			continue
		}
		for _, message := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			if !strings.Contains(message[1], " ") || exempt.MatchString(message[1]) {
				continue
			}
			explained++
			for part := range strings.SplitSeq(message[1], "…") {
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
