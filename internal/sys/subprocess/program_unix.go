//go:build unix

package subprocess

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// Exit codes of a shell that could not run a command.
const (
	shellCannotRun = 126
	shellNotFound  = 127
)

// ProgramFault explains why this machine cannot run a program. It returns an empty string if it
// finds no reason. It exists because the operating system's errors are misleading: if the
// interpreter of a script is missing, they say that the script does not exist.
func ProgramFault(program string) string {
	return atomicfile.Inspect(program, func() string { return searchFault(program) })
}

// searchFault is like [ProgramFault], but waits while a file system hangs.
func searchFault(program string) string {
	path, err := exec.LookPath(program)
	missing, isMissing := errors.AsType[*exec.Error](err)
	switch {
	case strings.Contains(program, "/"):
		return programFault(program)
	case err == nil:
		return programFault(path)
	case isMissing && !errors.Is(err, exec.ErrDot):
		return missing.Err.Error()
	}
	return ""
}

// programFault is like [searchFault], but takes the path of the program instead of searching PATH.
func programFault(path string) string {
	if fault := fileFault(path); fault != "" {
		return fault
	}
	return contentFault(readStart(path))
}

// fileFault explains why a file cannot be executed, without looking at its content.
func fileFault(path string) string {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return missingFault(path)
	case err != nil:
		return err.Error()
	case info.IsDir():
		return "it is a directory, not a program"
	case !info.Mode().IsRegular():
		return "it is not a regular file"
	case info.Mode()&0o111 == 0:
		return fmt.Sprintf("it has no execute permission (mode %s); run chmod +x", info.Mode())
	}
	return ""
}

// missingFault explains why a path does not exist.
func missingFault(path string) string {
	if target, err := os.Readlink(path); err == nil {
		return fmt.Sprintf("it is a link to %s, which does not exist", target)
	}
	if first, _, ok := strings.Cut(path, " "); ok && fileFault(first) == "" {
		return fmt.Sprintf("no such file or directory: the program is %s; pass each argument as a separate list element", first)
	}
	return "no such file or directory"
}

// contentFault explains why a file that begins with start cannot be executed. It
// does not examine binaries.
func contentFault(start []byte) string {
	line, script := bytes.CutPrefix(start, []byte("#!"))
	line, _, _ = bytes.Cut(line, []byte("\n"))
	switch {
	case len(start) == 0:
		return ""
	case hasWindowsLineEnds(start):
		return fmt.Sprintf("it has Windows line endings (CR LF), so its interpreter is read as %q", bytes.TrimLeft(line, " \t"))
	case script:
		words := strings.Fields(string(line))
		if len(words) == 0 {
			return "its first line names no interpreter after #!"
		}
		if fault := fileFault(words[0]); fault != "" {
			return fmt.Sprintf("cannot use its interpreter %s: %s", words[0], fault)
		}
	case bytes.HasPrefix(start, []byte("\xef\xbb\xbf")):
		return "it begins with a byte-order mark, but must begin with #! and an interpreter, as in #!/bin/sh"
	case bytes.HasPrefix(start, []byte("\xff\xfe")), bytes.HasPrefix(start, []byte("\xfe\xff")):
		return "it is encoded as UTF-16; save it as UTF-8"
	case !bytes.Contains(start, []byte{0}):
		return "it does not begin with #! and an interpreter, as in #!/bin/sh"
	}
	return ""
}

// startReads holds the reads of [readStart] that are in progress.
var startReads singleflight.Group

// readStart returns the first bytes of a regular file, or nil if it is not readable. The caller
// must not modify them.
//
// A read occupies a thread while its file system hangs, and many checks can have the same script.
// Concurrent callers therefore share one read, but only if they call in the same minute. Otherwise,
// a read that never ends would block new checks even after the file system was mounted again.
func readStart(path string) []byte {
	key := fmt.Sprintf("%d %s", time.Now().Unix()/60, path)
	start, _, _ := startReads.Do(key, func() (any, error) { return readStartUnshared(path), nil })
	return start.([]byte)
}

func readStartUnshared(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil // opening a named pipe would block until it has a writer
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	start := make([]byte, MaxScriptLine)
	n, _ := file.Read(start)
	return start[:n]
}

// awaitProgram reads the start of a program and of its interpreter, and so waits while the file
// system of either hangs. It must precede the start of a process. Go's runtime cannot preempt a
// goroutine that starts a process, so a start that waits for a file system freezes all goroutines
// at the next garbage collection. A read that waits blocks only its own goroutine.
func awaitProgram(path string) {
	line, _, _ := bytes.Cut(readStart(path), []byte("\n"))
	if rest, isScript := bytes.CutPrefix(line, []byte("#!")); isScript {
		if words := bytes.Fields(rest); len(words) > 0 {
			readStart(string(words[0]))
		}
	}
}

// startError replaces the system's error for a program that did not start by one
// that names the cause.
func startError(path string, err error) error {
	fault := atomicfile.Inspect(path, func() string { return programFault(path) })
	switch {
	case fault != "":
	case errors.Is(err, fs.ErrNotExist):
		fault = "its dynamic loader is missing: it was built for another system"
	case errors.Is(err, syscall.ENOEXEC):
		fault = "it is empty, or was built for another architecture"
	case errors.Is(err, fs.ErrPermission):
		fault = "permission denied: the agent's user may not execute it, or its file system is mounted with noexec"
	default:
		return err
	}
	return fmt.Errorf("cannot run %s: %s", path, fault)
}

// ExitFault explains a command's failure if the real cause is that a script in its arguments could
// not be run. It returns "" if it finds no such cause. It recognizes two cases with misleading
// errors:
//
//   - The script has Windows line endings.
//   - A shell could not execute the program after -c, and has only repeated the operating system's
//     error.
func ExitFault(args []string, code int) string {
	for i, arg := range args {
		path, _, _ := strings.Cut(arg, " ")
		shellFailed := i > 0 && args[i-1] == "-c" && strings.Contains(path, "/") && (code == shellCannotRun || code == shellNotFound)
		fault := atomicfile.Inspect(path, func() string {
			switch start := readStart(path); {
			case hasWindowsLineEnds(start):
				return contentFault(start)
			case shellFailed:
				return programFault(path)
			}
			return ""
		})
		if fault != "" {
			return fmt.Sprintf("cannot run %s: %s", path, fault)
		}
	}
	return ""
}

// hasWindowsLineEnds reports whether the first line of a script ends in CR LF.
func hasWindowsLineEnds(start []byte) bool {
	line, _, _ := bytes.Cut(start, []byte("\n"))
	return bytes.HasPrefix(line, []byte("#!")) && bytes.HasSuffix(line, []byte("\r"))
}
