package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// release is a released version, from which clusters are upgraded server by server.
type release struct {
	commit     string
	diskFormat int
	stores     bool // whether it has the etcd and ZooKeeper stores, bridges and traffic policies
	protocol8  bool // whether it has what formats_protocol8_test.go creates
}

var releases = []release{
	{commit: "b309bad", diskFormat: 1},
	{commit: "33b00ae", diskFormat: 2},
	{commit: "94339dd", diskFormat: 2, stores: true},
	{commit: "52b8ce33", diskFormat: 2, stores: true, protocol8: true},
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
