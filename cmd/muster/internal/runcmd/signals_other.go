//go:build !unix

package runcmd

import "os"

// fatalSignals returns nothing: this platform has only SIGINT and SIGTERM.
func fatalSignals() []os.Signal { return nil }

// keepRunning does nothing: this platform has no job control.
func keepRunning() {}
