//go:build !windows

package subprocess

import "os/exec"

// setCommandLine does nothing, because this system passes arguments separately.
func setCommandLine(*exec.Cmd) {}
