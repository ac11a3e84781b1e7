//go:build !linux

package subprocess

// awaitExit does nothing on this system, so each running command occupies a thread.
func awaitExit(int) {}
