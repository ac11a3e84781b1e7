// Package errno names the errors of sockets and disks that callers test for with [errors.Is].
//
// Portable code must use these names instead of those in package syscall. On Windows, a constant such
// as syscall.ECONNREFUSED exists, but the system returns a different number, so a comparison with
// that constant is never true.
package errno

// Errors of sockets.
const (
	AddressInUse       = addressInUse       // EADDRINUSE
	AddressUnavailable = addressUnavailable // EADDRNOTAVAIL
	Refused            = refused            // ECONNREFUSED
	Reset              = reset              // ECONNRESET
	TimedOut           = timedOut           // ETIMEDOUT
	HostUnreachable    = hostUnreachable    // EHOSTUNREACH
	NetworkUnreachable = networkUnreachable // ENETUNREACH
	NetworkDown        = networkDown        // ENETDOWN
	MessageTooLong     = messageTooLong     // EMSGSIZE
	// BrokenConnection is the error of a write to a connection that the peer has closed.
	BrokenConnection = brokenConnection // EPIPE
	// TooManySockets means that this process cannot open another socket.
	TooManySockets = tooManySockets // EMFILE
)

// Errors of files and pipes.
const (
	DiskFull = diskFull // ENOSPC
	// BrokenPipe is the error of a write to a pipe that has no reader.
	BrokenPipe = brokenPipe // EPIPE
)
