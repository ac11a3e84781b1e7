//go:build unix

package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/subprocess"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// writeProgram writes an executable file and returns its path.
func writeProgram(t *testing.T, content string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "check")
	exectest.WriteFile(t, path, content, mode)
	return path
}

// TestProgramThatDoesNotRun checks that the output names the cause if the system
// cannot start a program.
func TestProgramThatDoesNotRun(t *testing.T) {
	folder := t.TempDir()
	link := filepath.Join(folder, "link")
	if err := os.Symlink("/nowhere/target", link); err != nil {
		t.Fatal(err)
	}
	fine := writeProgram(t, "#!/bin/sh\nexit 0\n", 0o755)
	notExecutable := writeProgram(t, "#!/bin/sh\n", 0o644)
	for _, c := range []struct{ about, program, part string }{
		{"Windows line endings", writeProgram(t, "#!/bin/sh\r\nexit 0\r\n", 0o755), `it has Windows line endings (CR LF), so its interpreter is read as "/bin/sh\r"`},
		{"one line with a Windows line end", writeProgram(t, "#! /bin/sh\r", 0o755), `Windows line endings (CR LF), so its interpreter is read as "/bin/sh\r"`},
		{"no interpreter there", writeProgram(t, "#!/nowhere/python3 -u\n", 0o755), "cannot use its interpreter /nowhere/python3: no such file or directory"},
		{"an interpreter that is a folder", writeProgram(t, "#!\t/usr\n", 0o755), "its interpreter /usr: it is a directory"},
		{"an interpreter without permission", writeProgram(t, "#!"+notExecutable+"\n", 0o755), "it has no execute permission"},
		{"no interpreter named", writeProgram(t, "#!\n/bin/sh\n", 0o755), "its first line names no interpreter"},
		{"no first line", writeProgram(t, "exit 0\n", 0o755), "it does not begin with #! and an interpreter, as in #!/bin/sh"},
		{"an empty line first", writeProgram(t, "\n#!/bin/sh\nexit 0\n", 0o755), "it does not begin with #!"},
		{"a byte-order mark", writeProgram(t, "\ufeff#!/bin/sh\nexit 0\n", 0o755), "it begins with a byte-order mark"},
		{"UTF-16", writeProgram(t, "\xff\xfe#\x00!\x00/\x00", 0o755), "it is encoded as UTF-16"},
		{"an empty file", writeProgram(t, "", 0o755), "it is empty"},
		{"another architecture", writeProgram(t, "\x7fELF\x00\x00\x00\x00", 0o755), "another architecture"},
		{"no execute permission", notExecutable, "it has no execute permission (mode -rw-r--r--)"},
		{"a folder", folder, "it is a directory, not a program"},
		{"a link to nothing", link, "it is a link to /nowhere/target, which does not exist"},
		{"not there", folder + "/none", folder + "/none: no such file or directory"},
		{"arguments in one text", fine + " --fast", "the program is " + fine + "; pass each argument as a separate list element"},
		{"a file for a folder", fine + "/x", "not a directory"},
		{"no such name", "no-such-program-here", "executable file not found in $PATH"},
	} {
		status, output := probe(t, Definition{ScriptArgs: []string{c.program}}, nil, plenty)
		expectRun(t, c.about, status, output, health.Critical, c.part)
		if fault := subprocess.ProgramFault(c.program); fault == "" && !strings.Contains(c.part, "empty") && !strings.Contains(c.part, "architecture") {
			t.Errorf("%s: seen only when it runs", c.about)
		}
	}
	for _, program := range []string{fine, "sh", "/bin/sh"} {
		if fault := subprocess.ProgramFault(program); fault != "" {
			t.Errorf("%s: %s", program, fault)
		}
	}
}

// TestScriptThatOthersCannotRun covers scripts that an interpreter or a shell cannot
// run.
func TestScriptThatOthersCannotRun(t *testing.T) {
	option := writeProgram(t, "#!/bin/sh -e\r\nexit 0\r\n", 0o755)
	byEnv := writeProgram(t, "#!/usr/bin/env sh\r\nexit 0\r\n", 0o755)
	windows := writeProgram(t, "#!/bin/sh\r\ntrue\r\n", 0o644)
	noInterpreter := writeProgram(t, "#!/nowhere/sh\n", 0o755)
	missesTool := writeProgram(t, "#!/bin/sh\nno-such-tool\n", 0o755)
	const silent = "\ncannot run"
	for _, c := range []struct {
		about string
		args  []string
		part  string
	}{
		{"an option with CR", []string{option}, "cannot run " + option + ": it has Windows line endings"},
		{"env with CR", []string{byEnv, "-x"}, "cannot run " + byEnv + ": it has Windows line endings"},
		{"given to an interpreter", []string{"sh", windows}, "cannot run " + windows + ": it has Windows line endings"},
		{"in the command of a shell", []string{"sh", "-c", noInterpreter + " --fast"}, "cannot use its interpreter /nowhere/sh"},
		{"a script that misses something", []string{"sh", "-c", missesTool}, silent},
		{"a script that fails", []string{"sh", "-c", "exit 2"}, silent},
	} {
		status, output := probe(t, Definition{ScriptArgs: c.args}, nil, plenty)
		if c.part == silent {
			if strings.Contains(output, silent) {
				t.Errorf("%s: got %q", c.about, output)
			}
			continue
		}
		expectRun(t, c.about, status, output, health.Critical, c.part)
	}
}
