package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// releasedCommit is what the released version was built from: clusters of it are
// upgraded server by server, so this version has to work beside it.
const releasedCommit = "b309bad"

// builtRelease builds the released version from the repository's own history. It stays
// in the system's folder for temporary files, since its source never changes.
var builtRelease = sync.OnceValues(func() (string, error) {
	folder := filepath.Join(os.TempDir(), fmt.Sprintf("muster-%s-%d", releasedCommit, os.Getuid()))
	path := filepath.Join(folder, "muster")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp(folder, "source")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	packed, built := filepath.Join(source, "source.tar.gz"), filepath.Join(source, "muster")
	archive := exec.Command("git", "archive", "--format=tar.gz", "--output="+packed, releasedCommit)
	archive.Dir = sourceTop // an archive is of the folder in which it is made
	if output, err := archive.CombinedOutput(); err != nil {
		return "", fmt.Errorf("the history has no %s: %w\n%s", releasedCommit, err, output)
	}
	if err := unpack(packed, source); err != nil {
		return "", err
	}
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", built, "./cmd/muster")
	build.Dir = source
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build %s: %w\n%s", releasedCommit, err, output)
	}
	return path, os.Rename(built, path) // at once, for others who build it meanwhile
})

// releasedBinary is the path of the released version. Where it cannot be built the test
// is skipped, but not in CI, where nobody would notice.
func releasedBinary(t testing.TB) string {
	t.Helper()
	path, err := builtRelease()
	switch {
	case err == nil:
		return path
	case os.Getenv("CI") != "":
		t.Fatal(err)
	default:
		t.Skip(err)
	}
	return ""
}
