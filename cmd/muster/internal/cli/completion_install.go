package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/text/shell"
)

// TempPattern is the pattern for the suffix of a temporary file, which is renamed once it has been
// written completely.
const TempPattern = ".*.unfinished"

// completionSetup describes how one shell loads completion at startup.
type completionSetup struct {
	shell string
	file  string // the file that the shell reads
	line  string // added to the file; empty if Muster owns the whole file
}

// completionSetups returns the setup for each shell. Each line that Muster adds to a shell's file
// ends with a comment, by which Muster later finds the line to update or remove it.
func completionSetups(home, name, program string) []completionSetup {
	flags := ""
	if program != "" {
		flags = " -program=" + shell.Quote(program)
		program = shell.Quote(program)
	} else {
		program = name
	}
	source := "source <(" + program + " completion" + flags
	end := " # completion of " + name
	return []completionSetup{
		{"bash", filepath.Join(home, ".bashrc"), source + " bash 2>/dev/null)" + end},
		{"zsh", filepath.Join(cmp.Or(os.Getenv("ZDOTDIR"), home), ".zshrc"), "whence compdef >/dev/null || { autoload -Uz compinit && compinit }; " + source + " zsh 2>/dev/null)" + end},
		{"fish", filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "fish", "completions", name+".fish"), ""},
	}
}

// setUpCompletion installs or uninstalls completion for the current user.
func setUpCompletion(streams Streams, install bool) error {
	home, err := os.UserHomeDir()
	if err != nil {
		return fmt.Errorf("cannot find the home directory: %w", err)
	}
	name := streams.ProgramName()
	program, err := explicitPath(name)
	if err != nil {
		return err
	}
	found := 0
	for _, setup := range completionSetups(home, name, program) {
		changed, err := setup.change(name, program, install)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue // this shell is not configured
		case err != nil:
			return fmt.Errorf("cannot set up %s: %w", setup.shell, err)
		case changed && install:
			fmt.Fprintf(streams.Out, "New %s sessions will complete %s: updated %s\n", setup.shell, name, setup.file)
		case install:
			fmt.Fprintf(streams.Out, "%s already completes %s: see %s\n", setup.shell, name, setup.file)
		case changed:
			fmt.Fprintf(streams.Out, "New %s sessions will no longer complete %s: updated %s\n", setup.shell, name, setup.file)
		}
		found++
	}
	if found == 0 && install {
		return fmt.Errorf(`no shell configuration found in %s; create .bashrc or .zshrc, or see "%s completion -h"`, home, name)
	}
	return nil
}

// explicitPath returns the path of this binary, or "" if name resolves to it in PATH.
func explicitPath(name string) (string, error) {
	own, err := os.Executable()
	if err != nil {
		return "", err
	}
	known, err := exec.LookPath(name)
	if err != nil {
		return own, nil
	}
	a, errA := os.Stat(own)
	b, errB := os.Stat(known)
	if errA == nil && errB == nil && os.SameFile(a, b) {
		return "", nil
	}
	return own, nil
}

// change installs completion in the shell's file, or uninstalls it if install is false. It reports
// whether it has modified the file.
func (s completionSetup) change(name, program string, install bool) (bool, error) {
	if s.line == "" {
		return s.changeOwn(name, program, install)
	}
	text, err := os.ReadFile(s.file)
	if err != nil {
		return false, err
	}
	_, end, _ := strings.Cut(s.line, " # ")
	var kept strings.Builder
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(strings.TrimSpace(line), " # "+end) {
			kept.WriteString(line)
		}
	}
	if install {
		if kept.Len() > 0 && !strings.HasSuffix(kept.String(), "\n") {
			kept.WriteByte('\n')
		}
		kept.WriteString(s.line + "\n")
	}
	if kept.String() == string(text) {
		return false, nil
	}
	info, err := os.Stat(s.file)
	if err != nil {
		return false, err
	}
	return true, atomicfile.Replace(s.file, TempPattern, []byte(kept.String()), info.Mode().Perm())
}

// changeOwn writes or removes a file that contains only the completion script.
func (s completionSetup) changeOwn(name, program string, install bool) (bool, error) {
	if !install {
		err := os.Remove(s.file)
		return err == nil, err
	}
	settings := filepath.Dir(filepath.Dir(s.file))
	if _, err := os.Stat(settings); err != nil {
		return false, err
	}
	if err := os.MkdirAll(filepath.Dir(s.file), 0o755); err != nil {
		return false, err
	}
	script, err := completionScript(s.shell, name, program)
	if err != nil {
		return false, err
	}
	if old, err := os.ReadFile(s.file); err == nil && string(old) == script {
		return false, nil
	}
	return true, atomicfile.Replace(s.file, TempPattern, []byte(script), 0o644)
}
