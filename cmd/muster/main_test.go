package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
)

// TestMain keeps the developer's own settings away from the tests, and removes
// the binary that some of them build.
func TestMain(m *testing.M) {
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(setting, "=")
		if strings.HasPrefix(name, "MUSTER_") || strings.HasPrefix(name, "CONSUL_") {
			os.Unsetenv(name)
		}
	}
	folder, err := os.MkdirTemp("", "muster")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binaryFolder = folder
	code := parallel.Run(m)
	os.RemoveAll(folder)
	os.Exit(code)
}

// binaryFolder is where the binary under test is built; TestMain sets it.
var binaryFolder string

// builtBinary builds muster once for all tests that need it. The settings are those of
// the tests, so that no package is compiled twice; in CI they are those of a release.
var builtBinary = sync.OnceValues(func() (string, error) {
	path := filepath.Join(binaryFolder, "muster")
	output, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, ".").CombinedOutput()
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

const (
	sourceTop = "../.."
	tourLimit = 2 * time.Minute
)

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
