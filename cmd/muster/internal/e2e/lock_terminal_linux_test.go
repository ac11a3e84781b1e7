package e2e

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// The child of lock or watch can prompt on the terminal, as sudo and ssh do.
func TestE2EChildUsesTerminal(t *testing.T) {
	t.Parallel()
	l := newLockTour(t)
	const prompt = `printf 'Continue? '; read answer </dev/tty; echo "got $answer"`
	for _, test := range []struct {
		name, keys string
		args       []string
	}{
		{"lock", "yes\n", []string{"lock", "a", prompt}},
		{"lock after Ctrl-Z", "\x1ayes\n", []string{"lock", "b", prompt}},
		{"standard input", "yes\n", []string{"lock", "-pass-stdin", "c", `test -t 0 && printf 'Continue? '; read answer; echo "got $answer"`}},
		{"watch", "yes\n", []string{"watch", "-type=key", "-key=none", `read json && test "$json" = null && ` + prompt + "; kill $PPID"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			keyboard, terminal := clitest.OpenTerminal(t)
			c := exec.CommandContext(t.Context(), "sh", append([]string{"-mc", `"$@"; exit $?`, "sh", binary(t)}, test.args...)...)
			c.Env = append(os.Environ(), "MUSTER_HTTP_ADDR="+l.Address())
			c.Stdin, c.Stdout, c.Stderr = terminal, terminal, terminal
			c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			screen := &clitest.Screen{T: t, Keyboard: keyboard}
			screen.Enter("", "Continue? ")
			screen.Enter(test.keys, "got yes")
			if err := c.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}
