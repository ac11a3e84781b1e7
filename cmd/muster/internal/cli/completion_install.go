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

	"github.com/muster-sd/muster/agent/files"
)

// TempPattern follows the name of a file until it is whole.
const TempPattern = ".*.unfinished"

// completionSetup is the place where a shell reads at its start what completes one program.
type completionSetup struct {
	shell string
	file  string // that the shell reads
	line  string // what begins completion there; empty where the file is ours
}

// completionSetups are those of a program. The end of a line tells it from those of people.
func completionSetups(home, name, program string) []completionSetup {
	flags := ""
	if program != "" {
		flags = " -program=" + quoteForShell(program)
		program = quoteForShell(program)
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

// setUpCompletion has the shells of a user complete the program from their next start on, or
// takes that back.
func setUpCompletion(streams Streams, install bool) error {
	home, err := os.UserHomeDir()
	if err != nil {
		return fmt.Errorf("cannot tell where the settings of shells are: %w", err)
	}
	name := streams.ProgramName()
	program, err := elsewhere(name)
	if err != nil {
		return err
	}
	found := 0
	for _, setup := range completionSetups(home, name, program) {
		changed, err := setup.change(name, program, install)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue // there is no such shell here
		case err != nil:
			return fmt.Errorf("cannot set up %s: %w", setup.shell, err)
		case changed && install:
			fmt.Fprintf(streams.Out, "The next %s completes %s: see %s\n", setup.shell, name, setup.file)
		case install:
			fmt.Fprintf(streams.Out, "%s completes %s already: see %s\n", setup.shell, name, setup.file)
		case changed:
			fmt.Fprintf(streams.Out, "The next %s no longer completes %s: see %s\n", setup.shell, name, setup.file)
		}
		found++
	}
	if found == 0 && install {
		return fmt.Errorf(`no shell has settings in %s; make .bashrc or .zshrc there, or see "%s completion -h"`, home, name)
	}
	return nil
}

// elsewhere is the path of this program, if shells find another one, or none, by its name.
func elsewhere(name string) (string, error) {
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

// change writes the file of a shell, and reports whether there was something to change.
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
	return true, files.Replace(s.file, TempPattern, []byte(kept.String()), info.Mode().Perm())
}

// changeOwn writes a file that has nothing but our completion, or removes it.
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
	return true, files.Replace(s.file, TempPattern, []byte(script), 0o644)
}
