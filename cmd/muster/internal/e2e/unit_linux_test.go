package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// In the unit's environment, a reload without a token gets the agent's result, and a signal has its own exit status.
func TestE2EUnitResults(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := proctest.NewConfig(t, denyByDefault)
	s.Env = []string{"RUNTIME_DIRECTORY=" + t.TempDir(), "MUSTER_SIGNAL_EXIT_STATUS=143"}
	p := startServer(t, s)
	for _, c := range []struct {
		added, want string
		ok          bool
	}{
		{`service { name = "db" check { args = ["true"] interval = "1s" } }`, "restart the agent", false},
		{`check { name = "disk" args = ["true"] interval = "1s" }`, "restart the agent", false},
		{`service { name = "web" }`, "Needs a restart: enable_local_script_checks", true},
	} {
		s.HCL = denyByDefault + "enable_local_script_checks = true\n" + c.added
		s.Write(t)
		reload := exec.CommandContext(t.Context(), binary(t), "reload", fmt.Sprint("-pid=", p.Pid()))
		reload.Env = s.Env
		if out, err := reload.CombinedOutput(); (err == nil) != c.ok || !strings.Contains(string(out), c.want) {
			t.Errorf("with %s: %v: %s", c.added, err, out)
		}
	}
	p.Signal(t, syscall.SIGTERM)
	if code := p.Wait(t); code != 143 {
		t.Errorf("got the exit status %d, want 143", code)
	}
}

// Each line of the reason for a failed start has the journal's priority for errors.
func TestE2EStartErrorInJournal(t *testing.T) {
	t.Parallel()
	config := clitest.WriteFile(t, "agent.hcl", "first = 1\nsecond = 2\n")
	for _, args := range [][]string{{"validate", config}, {"agent", "-config-file=" + config}} {
		journal, err := os.Create(filepath.Join(t.TempDir(), "journal"))
		if err != nil {
			t.Fatal(err)
		}
		defer journal.Close()
		var stat syscall.Stat_t
		if err := syscall.Stat(journal.Name(), &stat); err != nil {
			t.Fatal(err)
		}
		command := exec.CommandContext(t.Context(), binary(t), args...)
		command.Env, command.Stderr = []string{fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino)}, journal
		err = command.Run()
		if got := readPage(t, journal.Name()); err == nil || !strings.Contains(got, "second") || strings.Count("\n"+got, "\n<3>") != strings.Count(got, "\n") {
			t.Errorf("%s: %v: %s", args[0], err, got)
		}
	}
}
