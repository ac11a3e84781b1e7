//go:build unix

package subprocess

import (
	"os"
	"path/filepath"
	"slices"
)

// ScriptExtension is the extension that the shell requires in the name of a script.
const ScriptExtension = ""

// Shell returns the arguments that run a command line in the user's shell.
func Shell(text string) []string { return []string{shellPath(), "-c", text} }

// ShellScript returns the arguments that run a file in the user's shell.
func ShellScript(path string) []string { return []string{shellPath(), path} }

// shellPath returns $SHELL, or /bin/sh if the variable is empty or names a program that
// only disables logins. systemd sets such a value for service accounts.
func shellPath() string {
	shell := os.Getenv("SHELL")
	if shell == "" || slices.Contains([]string{"nologin", "false", "true"}, filepath.Base(shell)) {
		return "/bin/sh"
	}
	return shell
}
