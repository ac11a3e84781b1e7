package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// TestMain keeps the developer's own settings away from the tests, and removes
// the binary that some of them build.
func TestMain(m *testing.M) {
	folder, err := os.MkdirTemp("", "muster")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binaryFolder = folder
	code := clitest.Main(m)
	os.RemoveAll(folder)
	os.Exit(code)
}

// binaryFolder is where the binary under test is built; TestMain sets it.
var binaryFolder string

// prebuiltBinary, if set, is tested instead of a new build. It is read before TestMain clears the environment.
var prebuiltBinary = os.Getenv("MUSTER_TEST_BINARY")

// builtBinary builds muster once for all tests that need it. The settings are those of
// the tests, so that no package is compiled twice; in CI they are those of a release.
var builtBinary = sync.OnceValues(func() (string, error) {
	if prebuiltBinary != "" {
		return prebuiltBinary, nil
	}
	path := filepath.Join(binaryFolder, "muster")
	output, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, "../..").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("cannot build muster: %w\n%s", err, output)
	}
	return path, nil
})

// binary is the path of the binary under test. The race detector does not see into it.
func binary(t testing.TB) string {
	t.Helper()
	if agenttest.RaceDetector {
		t.Skip("it is about another process")
	}
	path, err := builtBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// The binary answers to another name by a link, because tools look for it under
// that one.
func TestBinaryByAnotherName(t *testing.T) {
	link := filepath.Join(t.TempDir(), "consul")
	if err := os.Symlink(binary(t), link); err != nil {
		t.Skipf("cannot make a link here: %v", err)
	}
	for _, name := range []string{binary(t), link} {
		output, err := exec.Command(name, "version", "-format=json").Output()
		if err != nil || !strings.Contains(string(output), `"Version"`) {
			t.Errorf("%s version: %v, %s", filepath.Base(name), err, output)
		}
		err = exec.Command(name, "frobnicate").Run()
		if exit, ok := err.(*exec.ExitError); !ok || exit.ExitCode() != exitUnknownCommand {
			t.Errorf("%s frobnicate: %v, want exit status %d", filepath.Base(name), err, exitUnknownCommand)
		}
	}
}

// buildWith builds muster with some of its files replaced by other text.
func buildWith(t testing.TB, replaced map[string]string) string {
	t.Helper()
	folder := t.TempDir()
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for path, text := range replaced {
		other := filepath.Join(folder, filepath.Base(path))
		if err := os.WriteFile(other, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		overlay.Replace[path] = other
	}
	list, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	file, path := filepath.Join(folder, "overlay.json"), filepath.Join(folder, "muster")
	if err := os.WriteFile(file, list, 0o600); err != nil {
		t.Fatal(err)
	}
	if output, err := exec.Command("go", "build", "-overlay="+file, "-o", path, "../..").CombinedOutput(); err != nil {
		t.Fatalf("cannot build muster: %v\n%s", err, output)
	}
	return path
}

// Documented behavior of the binary that several tests rely on.
const (
	exitChildFailed    = 2
	exitUnknownCommand = 127
	exitUnread         = 141
	lockTTL            = 15 * time.Second
)

// archiveName matches the files that "snapshot agent" writes.
var archiveName = regexp.MustCompile(`^muster-[0-9]{8}T[0-9]{6}Z-[0-9]{20}\.snap$`)
