package e2e

import (
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// declaredPhrases returns the constants whose names begin with "phrase", and all those in files named phrases.go.
func declaredPhrases(t *testing.T) []string {
	t.Helper()
	constant := regexp.MustCompile(`(?m)^(?:\t|const )(\w+) += "([^"]+)"`)
	phrases := map[string]bool{}
	err := filepath.WalkDir(sourceTop, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, match := range constant.FindAllStringSubmatch(readPage(t, path), -1) {
			if entry.Name() == "phrases.go" || strings.HasPrefix(strings.ToLower(match[1]), "phrase") {
				phrases[match[2]] = true
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(phrases))
}

// listedPhrases returns the first group of each match of pattern in a section of the manual.
func listedPhrases(t *testing.T, page, heading, pattern string) (phrases []string) {
	t.Helper()
	_, section, _ := strings.Cut(readPage(t, pagePath(t, page)), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(section, -1) {
		phrases = append(phrases, match[1])
	}
	return phrases
}

func TestManualListsTheStableLogPhrases(t *testing.T) {
	declared := declaredPhrases(t)
	listed := listedPhrases(t, "upgrading.md", "Stable log phrases", "`([^`]+)`")
	for _, phrase := range listed {
		if !slices.Contains(declared, phrase) {
			t.Errorf("docs/operations/upgrading.md promises the log phrase %q, but no constant declares it", phrase)
		}
	}
	serious := listedPhrases(t, "diagnostics.md", "Serious log messages", "\n\\| `([^`]+)`")
	for _, phrase := range declared {
		isSerious := slices.ContainsFunc(serious, func(start string) bool { return strings.HasPrefix(phrase, start) })
		if !isSerious && !slices.Contains(listed, phrase) {
			t.Errorf("docs/operations/upgrading.md lacks the stable log phrase %q", phrase)
		}
	}
}
