//go:build !unix

package subprocess

import (
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// setProcessGroup does nothing, because this system has no process groups. Only the
// command itself is killed when its context ends.
func setProcessGroup(*exec.Cmd, bool) {}

// reap does nothing on this system.
func reap(int) (running bool) { return false }

// killGroup does nothing on this system.
func killGroup(int) {}

// ProgramFault explains why this machine cannot run a program. It returns an empty
// string if it finds no reason.
func ProgramFault(program string) string {
	return atomicfile.Inspect(program, func() string {
		if _, err := exec.LookPath(program); err != nil {
			return strings.TrimPrefix(err.Error(), "exec: ")
		}
		return ""
	})
}

// awaitProgram does nothing, because the start of a process blocks only its caller on this system.
func awaitProgram(string) {}

// startError returns err, because the errors of this system name the cause.
func startError(_ string, err error) error { return err }

// ExitFault does nothing on this system.
func ExitFault([]string, int) string { return "" }
