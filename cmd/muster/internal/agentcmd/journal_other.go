//go:build !linux

package agentcmd

import "io"

func isJournal(io.Writer) bool { return false }
