package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// findProgram returns the path of another program, also where users other than root do not
// look, or skips the test.
func findProgram(t *testing.T, name string) string {
	t.Helper()
	for _, folder := range []string{"", "/usr/sbin/", "/usr/local/sbin/"} {
		if path, err := exec.LookPath(folder + name); err == nil {
			return path
		}
	}
	t.Skipf("%s is not on this machine", name)
	return ""
}

// integrationSample returns the configuration that the manual has for a program.
func integrationSample(t *testing.T, program string) string {
	t.Helper()
	_, section, _ := strings.Cut(readPage(t, filepath.Join(sourceTop, "docs", "integrations.md")), "\n## "+program+"\n")
	_, sample, _ := strings.Cut(section, "```")
	_, sample, _ = strings.Cut(sample, "\n") // behind the language
	sample, _, whole := strings.Cut(sample, "```")
	if !whole {
		t.Fatalf("the manual has no configuration for %s", program)
	}
	return sample
}

// runProgram runs another program on a file with its configuration, whose path is added to
// the last argument, and returns what it says. The process is killed, by its number, when the test
// ends.
func runProgram(t *testing.T, path, configuration string, arguments ...string) *clitest.Buffer {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.Base(path)+".yml")
	if err := os.WriteFile(file, []byte(configuration), 0o600); err != nil {
		t.Fatal(err)
	}
	arguments[len(arguments)-1] += file
	var output clitest.Buffer
	command := exec.Command(path, arguments...)
	command.Stdout, command.Stderr = &output, &output
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", filepath.Base(path), &output)
		}
	})
	return &output
}
