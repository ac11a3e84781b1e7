// Package check runs health checks. [Start] creates a checker for a [Definition]
// and runs it at its interval.
//
// A checker has one method, which takes a context and returns a status and an
// output. It returns when the context ends, whatever the peer does. It reads no
// more data than the limits of this package allow, and it leaves no processes,
// connections or goroutines behind. A check that hangs occupies one goroutine until
// its timeout and does not delay other checks.
//
// A check of a TCP port also runs when a [PortWatcher] or a [PortProber] reports that the
// port has closed or opened.
//
// Two kinds have no interval. A TTL check receives its status from outside and
// expires if there is no update. An alias check follows a [Target] that the agent
// provides.
package check
