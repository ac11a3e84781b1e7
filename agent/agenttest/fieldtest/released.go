package fieldtest

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/version"
)

// namesFile lists the names of all releases. Its header describes the format.
const namesFile = "packaging/released-names.txt"

// Released fails the test if namesFile lists a name of the given kind that is missing from current,
// the names that the product has now. top is the path of the repository's root. The test's name must
// begin with TestReleased, so that "make released-names" runs it.
//
// A new name needs no entry until it is released. Once the first entry of the changelog is that of
// the current version, an unlisted name fails the test too. "make released-names" then appends it.
func Released(t testing.TB, top, kind string, current []string) {
	t.Helper()
	path := filepath.Join(top, namesFile)
	unlisted := map[string]bool{}
	for _, name := range current {
		unlisted[name] = true
	}
	exists := maps.Clone(unlisted)
	var release string
	for line := range strings.Lines(readFile(t, path)) {
		switch first, name, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case first == "release":
			release = name
		case first != kind:
		case exists[name]:
			delete(unlisted, name)
		default:
			t.Errorf("the %s %q is gone, but %s lists it for release %s. Restore it: \"Support and compatibility\" "+
				"in docs/operations/upgrading.md promises that released names are kept.", kind, name, namesFile, release)
		}
	}
	added := slices.Sorted(maps.Keys(unlisted))
	_, entries, _ := strings.Cut(readFile(t, filepath.Join(top, "CHANGELOG.md")), "\n## ")
	releasing := strings.HasPrefix(entries, version.Muster+" ")
	recording := os.Getenv("MUSTER_TEST_RECORD_NAMES") == "1"
	switch {
	case recording && !releasing:
		t.Errorf("cannot record the names of %s: the first entry of CHANGELOG.md must be that of this version", version.Muster)
	case !releasing || len(added) == 0 || t.Failed():
	case !recording:
		t.Errorf("release %s has %d names of the kind %q that %s lacks, such as %q; run: make released-names",
			version.Muster, len(added), kind, namesFile, added[0])
	default:
		var text strings.Builder
		if release != version.Muster {
			text.WriteString("\nrelease " + version.Muster + "\n")
		}
		for _, name := range added {
			text.WriteString(kind + " " + name + "\n")
		}
		appendFile(t, path, text.String())
	}
}

// ReleasedNames returns the names of the given kind that any release has had. top is the path of
// the repository's root.
func ReleasedNames(t testing.TB, top, kind string) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	for line := range strings.Lines(readFile(t, filepath.Join(top, namesFile))) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), kind+" "); ok {
			names[name] = true
		}
	}
	return names
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func appendFile(t testing.TB, path, text string) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteString(text); err != nil {
		t.Error(err)
	}
	if err := file.Close(); err != nil {
		t.Error(err)
	}
}
