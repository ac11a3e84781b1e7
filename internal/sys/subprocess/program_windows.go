package subprocess

import (
	"os/exec"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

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

// ExitFault does nothing on this system.
func ExitFault([]string, int) string { return "" }
