// Package proctest runs the muster binary in tests, as single agents or as clusters. Package
// agenttest is faster, and serves all tests that do not need a real process.
//
// The binary is built once per test process, so TestMain must call [RemoveBuilds]. To test an
// existing binary instead, set MUSTER_TEST_BINARY to the absolute path of a file named muster.
package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// prebuilt is the path of an existing binary to test, or "". It is read at startup, because tests
// may clear the environment.
var prebuilt = os.Getenv("MUSTER_TEST_BINARY")

// builds maps the name of each program to a function that builds it once and returns its path.
var builds sync.Map

// sourceRoot returns the directory of Muster's main module.
var sourceRoot = sync.OnceValues(func() (string, error) {
	output, err := exec.Command("go", "list", "-m", "-f={{.Dir}}", "github.com/muster-sd/muster").Output()
	return strings.TrimSpace(string(output)), err
})

// Binary returns the path of the muster binary under test.
func Binary(t testing.TB) string {
	t.Helper()
	if prebuilt != "" {
		return prebuilt
	}
	root, err := sourceRoot()
	if err != nil {
		t.Fatalf("cannot find the source of muster: %v", err)
	}
	return Build(t, "muster", root, "./cmd/muster")
}

// Build builds package pkg in the module of directory dir, once per name, and returns the path of
// the program. It inherits the build settings of the tests, so that no package is compiled twice.
func Build(t testing.TB, name, dir, pkg string) string {
	t.Helper()
	build, _ := builds.LoadOrStore(name, sync.OnceValues(func() (string, error) {
		temp, err := os.MkdirTemp("", "muster")
		if err != nil {
			return "", err
		}
		path := filepath.Join(temp, name)
		if output, err := exec.Command("go", "build", "-C", dir, "-ldflags=-s -w", "-o", path, pkg).CombinedOutput(); err != nil {
			return path, fmt.Errorf("%w\n%s", err, output)
		}
		return path, nil
	}))
	path, err := build.(func() (string, error))()
	if err != nil {
		t.Fatalf("cannot build %s: %v", name, err)
	}
	return path
}

// RemoveBuilds removes the programs that [Build] and [Binary] built.
func RemoveBuilds() {
	for _, build := range builds.Range {
		if path, _ := build.(func() (string, error))(); path != "" {
			_ = os.RemoveAll(filepath.Dir(path))
		}
	}
}
