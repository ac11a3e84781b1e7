//go:build !windows

package winservice

import "os"

// Run runs a command with the standard streams, and returns its exit code.
func Run(command Command) int { return command(os.Stdout, os.Stderr) }
