package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// release is a released version, from which clusters are upgraded server by server.
type release struct {
	commit     string
	diskFormat int
	stores     bool // whether it has the etcd and ZooKeeper stores, bridges and traffic policies
}

var releases = []release{{"b309bad", 1, false}, {"33b00ae", 2, false}, {"94339dd", 2, true}}

// build builds the release from the repository's history and returns the path of its binary.
func (r release) build(t testing.TB) string {
	t.Helper()
	source := t.TempDir()
	packed, built := filepath.Join(source, "source.tar.gz"), filepath.Join(source, "muster")
	archive := exec.Command("git", "archive", "--format=tar.gz", "--output="+packed, r.commit)
	archive.Dir = sourceTop // git archives only the working directory
	if output, err := archive.CombinedOutput(); err != nil {
		t.Fatalf("cannot check out %s: %v\n%s", r.commit, err, output)
	}
	if err := unpack(packed, source); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", built, "./cmd/muster")
	build.Dir = source
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build %s: %v\n%s", r.commit, err, output)
	}
	return built
}
