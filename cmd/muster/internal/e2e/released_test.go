package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// release is a released version.
type release struct {
	version    string
	commit     string
	listsNames bool // whether it has packaging/released-names.txt
}

// releases returns the releases in packaging/releases.txt, oldest first.
func releases(t *testing.T) (all []release) {
	t.Helper()
	for line := range strings.Lines(readPage(t, sourceTop+"/packaging/releases.txt")) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		var major, minor int
		if _, err := fmt.Sscanf(line, "%d.%d.", &major, &minor); err != nil || len(fields) != 3 {
			t.Fatalf("packaging/releases.txt has the line %q; want a version, a date and a commit", line)
		}
		all = append(all, release{version: fields[0], commit: fields[2], listsNames: major > 0 || minor >= 14})
	}
	if len(all) == 0 {
		t.Fatal("packaging/releases.txt lists no release")
	}
	return all
}

// previousRelease returns the latest release, which is the only one that may run beside this
// version.
func previousRelease(t *testing.T) release {
	t.Helper()
	all := releases(t)
	return all[len(all)-1]
}

// buildRelease returns the path of the binary of a release in packaging/releases.txt.
func buildRelease(t *testing.T, version string) string {
	t.Helper()
	all := releases(t)
	i := slices.IndexFunc(all, func(r release) bool { return r.version == version })
	if i < 0 {
		t.Fatalf("packaging/releases.txt does not list %s", version)
	}
	return all[i].build(t)
}

// build returns the path of the release's binary, which is built from the repository's history.
func (r release) build(t testing.TB) string {
	t.Helper()
	var diagnostics strings.Builder
	build := exec.Command(filepath.Join(sourceTop, ".ci", "release"), r.commit)
	build.Stderr = &diagnostics
	path, err := build.Output()
	if err != nil {
		t.Fatalf("cannot build %s: %v\n%s", r.commit, err, &diagnostics)
	}
	return strings.TrimSpace(string(path))
}
