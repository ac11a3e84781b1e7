//go:build !unix

package cli

import "os"

// exitByInterrupt exits with the status that shells report for SIGINT.
func exitByInterrupt() { os.Exit(130) }

// IgnoreSignals does nothing: this platform has neither SIGPIPE nor SIGUSR1.
func IgnoreSignals() {}
