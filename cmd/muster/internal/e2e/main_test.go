package e2e

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	// Run many tests in parallel, because most tests only wait for other processes. Long tests
	// need more CPU time, and would miss their deadlines beside as many others. The flag -parallel
	// overrides these defaults.
	parallel := "16"
	if os.Getenv("MUSTER_TEST_LONG") != "" {
		parallel = "10"
	}
	if err := flag.Set("test.parallel", parallel); err != nil {
		panic(err)
	}
	defer proctest.RemoveBuilds()
	clitest.Main(m)
}

// binary returns the path of the binary under test. It skips the test under the race detector,
// which does not see into another process.
func binary(t testing.TB) string {
	t.Helper()
	if agenttest.RaceDetector {
		t.Skip("it is about another process")
	}
	return proctest.Binary(t)
}

// The binary also works through a symbolic link named "consul", because some tools look for it
// under that name.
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

// buildWith builds muster with some source files replaced, and returns the path of the binary.
// replaced maps each file's path to its new content.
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
	if output, err := exec.Command("go", "build", "-ldflags=-s -w", "-overlay="+file, "-o", path, "../..").CombinedOutput(); err != nil {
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
