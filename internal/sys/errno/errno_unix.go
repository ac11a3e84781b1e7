//go:build unix

package errno

import "syscall"

const (
	addressInUse       = syscall.EADDRINUSE
	addressUnavailable = syscall.EADDRNOTAVAIL
	refused            = syscall.ECONNREFUSED
	reset              = syscall.ECONNRESET
	timedOut           = syscall.ETIMEDOUT
	hostUnreachable    = syscall.EHOSTUNREACH
	networkUnreachable = syscall.ENETUNREACH
	networkDown        = syscall.ENETDOWN
	messageTooLong     = syscall.EMSGSIZE
	brokenConnection   = syscall.EPIPE
	tooManySockets     = syscall.EMFILE
	diskFull           = syscall.ENOSPC
	brokenPipe         = syscall.EPIPE
)
