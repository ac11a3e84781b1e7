package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// release is a released version, from which clusters are upgraded server by server.
type release struct {
	version    string
	commit     string
	diskFormat int
	stores     bool // whether it has the etcd and ZooKeeper stores, bridges and traffic policies
	protocol8  bool // whether it has what formats_protocol8_test.go creates
	protocol9  bool // whether it has what formats_protocol9_test.go creates
	protocol10 bool // whether it has what formats_protocol10_test.go creates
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
		since := func(version ...int) bool { return slices.Compare([]int{major, minor}, version) >= 0 }
		r := release{version: fields[0], commit: fields[2], diskFormat: 1, stores: since(0, 3), protocol8: since(0, 4), protocol9: since(0, 5), protocol10: since(0, 6)}
		r.listsNames = since(0, 14)
		if since(0, 2) {
			r.diskFormat = 2
		}
		all = append(all, r)
	}
	if len(all) == 0 {
		t.Fatal("packaging/releases.txt lists no release")
	}
	return all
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
