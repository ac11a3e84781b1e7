//go:build !unix

package runcmd

import "os"

// fatalSignals returns nil, because this platform has no fatal signals besides SIGINT and SIGTERM.
func fatalSignals() []os.Signal { return nil }

// ignoreJobControl does nothing: this platform has no job control.
func ignoreJobControl() {}
