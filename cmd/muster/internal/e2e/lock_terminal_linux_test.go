package e2e

import (
	"bufio"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// TestE2ELockAsksAtTerminal has somebody answer a question of the command at a terminal.
func TestE2ELockAsksAtTerminal(t *testing.T) {
	t.Parallel()
	l := newLockTour(t)
	keyboard, terminal := clitest.OpenTerminal(t)
	c := exec.Command(binary(t), "lock", "-pass-stdin", "-http-addr="+l.settings.address(), "jobs", `echo "Go on?"; read answer; echo "It is $answer."`)
	c.Stdin = terminal
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	limit := time.AfterFunc(tourLimit, func() { _ = c.Process.Kill() })
	defer limit.Stop()
	lines := bufio.NewReader(out)
	if question, err := lines.ReadString('\n'); question != "Go on?\n" {
		t.Fatalf("the command asks %q, %v", question, err)
	}
	if _, err := keyboard.WriteString("yes\n"); err != nil {
		t.Fatal(err)
	}
	if got, err := lines.ReadString('\n'); strings.TrimSpace(got) != "It is yes." {
		t.Errorf("after the answer: %q, %v", got, err)
	}
	if err := c.Wait(); err != nil {
		t.Error(err)
	}
}
