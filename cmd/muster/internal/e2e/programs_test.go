package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// etcdProgramLimit allows for a slow start of RabbitMQ or kube-apiserver on a busy machine.
const etcdProgramLimit = 3 * time.Minute

// findProgram returns the path of a program, or skips the test if it is missing. Besides PATH, it
// searches the sbin directories, which are often not on an unprivileged user's PATH.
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

// manualSample returns the first code block in a page's section about a program.
func manualSample(t *testing.T, page, program string) string {
	t.Helper()
	_, section, _ := strings.Cut(readPage(t, pagePath(t, page)), "## "+program+"\n")
	_, sample, _ := strings.Cut(section, "```")
	_, sample, _ = strings.Cut(sample, "\n") // skip the name of the block's language
	sample, _, whole := strings.Cut(sample, "```")
	if !whole {
		t.Fatalf("the manual has no configuration for %s", program)
	}
	return sample
}

// runProgram writes configuration to a file, appends the file's path to the last argument, and
// starts the program. The process and its children are killed when the test ends.
func runProgram(t *testing.T, path, configuration string, arguments ...string) *proctest.Process {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.Base(path)+".yml")
	if err := os.WriteFile(file, []byte(configuration), 0o600); err != nil {
		t.Fatal(err)
	}
	arguments[len(arguments)-1] += file
	command := exec.Command(path, arguments...)
	command.SysProcAttr = ownProcessGroup(t)
	return proctest.Start(t, command)
}
