//go:build !unix

package agentcmd

import "os"

// watchDumps returns a nil channel: this platform has no SIGUSR1.
func watchDumps() (requests <-chan os.Signal, stop func()) { return nil, func() {} }
