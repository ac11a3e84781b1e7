package runcmd

import "time"

const (
	// execSign is in how long a node that runs a command for others gives a sign twice, and
	// execSilence how long one may give none before it counts as lost.
	execSign    = 10 * time.Second
	execSilence = 20 * time.Second
	// execRetry is the pause after an agent did not say what nodes answer.
	execRetry = time.Second
	// exitUnread is the exit code of shells for a program that SIGPIPE has ended.
	exitUnread = 141
	// maxExecLine is the most bytes of a line of a node's output. Longer ones are broken.
	maxExecLine = 64 << 10
)
