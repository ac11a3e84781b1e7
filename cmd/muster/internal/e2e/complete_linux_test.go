package e2e

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// TestE2EShellsComplete tests tab completion in real shells. Completing a key that contains shell
// metacharacters must not execute them.
func TestE2EShellsComplete(t *testing.T) {
	t.Parallel()
	const key = `app/a $(touch "made") b`
	program := binary(t)
	for _, shell := range []struct {
		name  string
		args  []string // arguments that start the shell without the user's settings
		setUp string
	}{
		{"bash", []string{"--norc", "--noprofile", "-i"}, "PS1='rea''dy> '; source <(muster completion bash)"},
		{"zsh", []string{"-f", "-i"}, "autoload -Uz compinit && compinit -D -u; source <(muster completion zsh); PS1='rea''dy> '"},
		{"fish", []string{"--no-config", "-i"}, "muster completion fish | source; function fish_prompt; echo 'rea''dy> '; end"},
	} {
		t.Run(shell.name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(shell.name); err != nil {
				t.Skipf("%s is not on this machine", shell.name)
			}
			stub := clitest.NewAgent(t, map[string]clitest.Response{
				"GET /v1/kv/ap?keys=&separator=%2F":                                      {Body: `["app/"]`},
				"GET /v1/kv/app/?keys=&separator=%2F":                                    {Body: `["app/a $(touch \"made\") b"]`},
				"GET /v1/kv/" + "app/" + url.PathEscape(strings.TrimPrefix(key, "app/")): {Body: `[{"Key":"x","Value":"Zm91bmQgaXQ="}]`},
			})
			keyboard, terminal := clitest.OpenTerminal(t)
			home := t.TempDir()
			c := exec.Command(shell.name, shell.args...)
			c.Dir = home
			c.Env = []string{"HOME=" + home, "TERM=xterm", "LC_ALL=C.UTF-8", "MUSTER_HTTP_ADDR=" + stub.Address(),
				"PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH")}
			c.Stdin, c.Stdout, c.Stderr = terminal, terminal, terminal
			c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			proctest.Start(t, c)
			screen := &clitest.Screen{T: t, Keyboard: keyboard}
			screen.Enter(shell.setUp+"\r", "ready> ")
			screen.Enter("muster vers\t-form\tj\t\r", `"MusterVersion"`)
			screen.Enter("muster kv get ap\t\t\r", "found it")
			if _, err := os.Stat(filepath.Join(home, "made")); err == nil {
				t.Errorf("the shell ran what stands in the key")
			}
		})
	}
}
